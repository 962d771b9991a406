"""Uses the cluster of $KUBECONFIG through the official Python client, whose models refuse objects that lack a required field."""
from kubernetes import client, config, dynamic, watch

config.load_kube_config()
core, apps, networking = client.CoreV1Api(), client.AppsV1Api(), client.NetworkingV1Api()
core.create_namespace({"metadata": {"name": "python"}})

# Only what the server requires; the client requires more.
labels = {"app": "db"}
template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "postgres:17"}]}}
networking.create_namespaced_network_policy("python", {"metadata": {"name": "deny"}, "spec": {}})
apps.create_namespaced_stateful_set(
    "python", {"metadata": {"name": "db"}, "spec": {"selector": {"matchLabels": labels}, "template": template}}
)

watcher = watch.Watch()
for event in watcher.stream(core.list_namespaced_pod, "python", timeout_seconds=50):
    if event["object"].status.phase == "Running":
        watcher.stop()
assert core.read_namespaced_pod("db-0", "python").status.phase == "Running"

stored = apps.read_namespaced_stateful_set("db", "python")
stored.metadata.resource_version = None
assert apps.replace_namespaced_stateful_set("db", "python", stored).metadata.generation == 1

# Every list that the client has a method for, in the groups that are still served.
served = {version.group_version for group in client.ApisApi().get_api_versions().groups for version in group.versions}
lists = 0
for name in sorted(name for name in dir(client) if name.endswith(("V1Api", "V2Api"))):
    api = getattr(client, name)()
    # That model requires an eventTime, which Events written through the core group lack in Kubernetes too.
    if name == "EventsV1Api" or not hasattr(api, "get_api_resources"):
        continue
    assert api.get_api_resources().group_version in served | {"v1"}
    for method in dir(api):
        if method.startswith("list_") and "namespaced" not in method and not method.endswith("_with_http_info"):
            getattr(api, method)()
            lists += 1

policies = dynamic.DynamicClient(client.ApiClient()).resources.get(api_version="networking.k8s.io/v1", kind="NetworkPolicy")
assert [policy.metadata.name for policy in policies.get(namespace="python").items] == ["deny"]
core.delete_namespace("python")
print(f"read {lists} lists")
