/** Logs as collectors and `skein logs` find them, and a real Prometheus with the configuration of the example. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, parseAllDocuments } from 'yaml';
import type { Endpoints, Node } from '../../src/api/types/core-v1.js';
import type { Cluster } from './harness/cluster.js';
import { must } from './harness/command.js';
import { ROOT } from './harness/lab.js';
import { useSharedCluster } from './harness/shared-cluster.js';
import { loudlySkipped } from './harness/report.js';
import { eventually } from '../support/eventually.js';

const NAMESPACE = 'observed';
const PODS = `/api/v1/namespaces/${NAMESPACE}/pods`;
const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
const PORT = 19_090;

const prometheus = [process.env['SKEIN_PROMETHEUS'] ?? '', '/usr/bin/prometheus'].find((path) => {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
});

interface Targets {
  readonly targets: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
}

interface PrometheusConfig {
  readonly scrape_configs: readonly { readonly kubernetes_sd_configs: readonly { readonly role: string }[] }[];
}

/** What Prometheus finds by itself: Debian's package is built without that. */
async function discovered(cluster: Cluster): Promise<Readonly<Record<string, readonly Targets[]>>> {
  const list = async <T>(...what: string[]) =>
    JSON.parse(await cluster.kubectlMust(1, ['get', ...what, '-o', 'json'])) as T;
  const nodes = await list<{ items: Node[] }>('nodes');
  const { metadata, subsets = [] } = await list<Endpoints>('endpoints', 'kubernetes');
  return {
    node: nodes.items.map(({ metadata: { name = '' }, status }) => ({
      targets: [`${status?.addresses?.[0]?.address}:${status?.daemonEndpoints?.kubeletEndpoint?.Port}`],
      labels: { __meta_kubernetes_node_name: name },
    })),
    endpoints: subsets.flatMap(({ addresses = [], ports = [] }) =>
      ports.map(({ name = '', port }) => ({
        targets: addresses.map(({ ip }) => `${ip}:${port}`),
        labels: { __meta_kubernetes_service_name: metadata.name ?? '', __meta_kubernetes_endpoint_port_name: name },
      })),
    ),
  };
}

const withTargets = (config: PrometheusConfig, found: Readonly<Record<string, readonly Targets[]>>) => ({
  ...config,
  scrape_configs: config.scrape_configs.map(({ kubernetes_sd_configs: roles, ...rest }) => ({
    ...rest,
    static_configs: roles.flatMap(({ role }) => found[role]),
  })),
});

describe('what collectors see of a cluster', function () {
  this.timeout(180_000);
  const cluster = useSharedCluster(NAMESPACE);

  before('a pod speaks on each host', async () => {
    const api = await cluster.api(1);
    for (const host of [1, 2]) {
      await api.call('POST', PODS, {
        metadata: { name: `talker-${host}`, labels: { app: 'talker' } },
        spec: {
          nodeSelector: { 'kubernetes.io/hostname': `h${host}` },
          terminationGracePeriodSeconds: 0,
          containers: [
            {
              name: 'c',
              image: 'busybox:1.36',
              command: ['sh', '-c', `echo ${host} speaks; sleep 2; echo ${host} ends; sleep 1000`],
              livenessProbe: { exec: { command: ['true'] }, periodSeconds: 1 },
            },
          ],
        },
      });
    }
    for (const host of [1, 2]) {
      const log = join(cluster.agent(host).dataDir, 'log/containers');
      await eventually(`the log of talker-${host} is kept`, 60_000, async () => {
        const name = (await readdir(log)).find((one) => one.startsWith(`talker-${host}_${NAMESPACE}_c-`));
        const lines = (await readFile(join(log, name as string), 'utf8')).split('\n');
        assert.match(lines[1] as string, new RegExp(`^\\d{4}-\\S+Z stdout F ${host} ends$`));
        return true;
      });
    }
  });

  it('merges the logs of all pods with a label from any peer, also of one that is gone', async () => {
    await cluster.kubectlMust(1, ['-n', NAMESPACE, 'delete', 'pod', 'talker-1']);
    const agent = cluster.agent(2);
    const logs = async (...flags: string[]) => {
      const { program, args, env } = agent.skein(
        'logs',
        '-n',
        NAMESPACE,
        '-l',
        'app=talker',
        '--data-dir',
        agent.dataDir,
        ...flags,
      );
      return (await must(program, args, { env })).trim().split('\n');
    };
    const lines = await logs('--since', '1h', '--timestamps');
    const times = lines.map((line) => line.split(' ')[1] as string);
    assert.deepEqual(
      times,
      times.toSorted((a, b) => (a < b ? -1 : 1)),
    );
    assert.deepEqual(
      new Set(lines.map((line) => line.replace(/ \S+Z /, ' '))),
      new Set([1, 2].flatMap((n) => [`[pod/talker-${n}/c] ${n} speaks`, `[pod/talker-${n}/c] ${n} ends`])),
    );
    assert.equal((await logs('--tail', '1')).length, 1);
  });

  it('is scraped by Prometheus as the example says, with what rules and dashboards ask for', async function () {
    if (!prometheus) {
      loudlySkipped('there is no Prometheus: install the package, or name the program in SKEIN_PROMETHEUS');
      this.skip();
    }
    const folder = await mkdtemp(join(tmpdir(), 'skein-prometheus-'));
    let child: ChildProcess | undefined;
    try {
      const example = parseAllDocuments(await readFile(join(ROOT, 'config/monitoring/prometheus.yaml'), 'utf8')).map(
        (one) => one.toJS() as { kind: string },
      );
      const manifests = example.filter(({ kind }) => kind !== 'Deployment');
      await cluster.kubectlMust(1, ['apply', '-f', '-'], {
        input: JSON.stringify({ apiVersion: 'v1', kind: 'List', items: manifests }),
      });
      const token = await cluster.kubectlMust(1, ['-n', 'monitoring', 'create', 'token', 'prometheus']);
      await writeFile(join(folder, 'token'), token.trim());
      const root = await cluster.kubectlMust(1, ['get', 'cm', 'kube-root-ca.crt', '-o', 'jsonpath={.data.ca\\.crt}']);
      await writeFile(join(folder, 'ca.crt'), root);
      const config = manifests.find(({ kind }) => kind === 'ConfigMap') as unknown as { data: Record<string, string> };
      const text = (config.data['prometheus.yml'] as string).replaceAll(ACCOUNT, folder).replace('30s', '1s');
      await writeFile(
        join(folder, 'prometheus.yml'),
        JSON.stringify(withTargets(parse(text), await discovered(cluster))),
      );
      // On a host of the lab, whose addresses it can reach.
      const { program, args, env } = cluster.lab.commandOn(1, [
        prometheus,
        `--config.file=${join(folder, 'prometheus.yml')}`,
        `--storage.tsdb.path=${join(folder, 'data')}`,
        `--web.listen-address=0.0.0.0:${PORT}`,
      ]);
      let output = '';
      child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'ignore', 'pipe'] });
      child.stderr?.on('data', (data: Buffer) => (output = (output + data.toString()).slice(-4_000)));
      const ask = async (query: string) => {
        const url = `http://${cluster.agent(1).address}:${PORT}/api/v1/query?query=${encodeURIComponent(query)}`;
        const { data } = (await (await fetch(url)).json()) as { data: { result: { value: [number, string] }[] } };
        return data.result.map(({ value }) => Number(value[1]));
      };
      await eventually('every target is up', 30_000, async () => {
        assert.equal(child?.exitCode, null, output);
        const up = await ask('up');
        assert.deepEqual(
          up,
          Array.from({ length: 14 }, () => 1),
          output,
        );
        return true;
      });
      const pod = `namespace="${NAMESPACE}",pod="talker-2"`;
      const asked = [
        'sum(rate(apiserver_request_total{job="apiserver",verb="GET",code="200"}[10s]))',
        'histogram_quantile(0.99, sum by (le) (rate(apiserver_request_duration_seconds_bucket{job="apiserver"}[10s])))',
        'sum(kubelet_running_pods{job="kubelet",metrics_path="/metrics"})',
        `container_memory_working_set_bytes{job="kubelet",metrics_path="/metrics/cadvisor",container="c",image!="",${pod}}`,
        `sum(rate(container_network_receive_bytes_total{job="kubelet",${pod}}[10s])) + 1`,
        `prober_probe_total{probe_type="Liveness",result="successful",${pod}}`,
        'sum(scheduler_schedule_attempts_total{job="kube-scheduler",result="scheduled"})',
        'sum(workqueue_adds_total{job="kube-controller-manager"})',
        'sum(kubeproxy_sync_proxy_rules_duration_seconds_count{job="kube-proxy"})',
      ];
      for (const query of asked) {
        await eventually(query, 60_000, async () => {
          const [value = 0] = await ask(query);
          assert.ok(value > 0, `${query}: ${value}`);
          return true;
        });
      }
    } finally {
      child?.kill('SIGKILL');
      await rm(folder, { recursive: true, force: true });
    }
  });
});
