/**
 * Keys that the translation did not use. Those that a service can run without are warnings; all others, typing errors
 * included, are errors.
 */
import type { Field } from './field.js';

const TUNING = 'Kubernetes has no such setting';
const ADDRESSES = 'pods get their addresses from the cluster; use service names';

/** The keys without effect, by path, with `*` for a name or an index. */
export const WITHOUT_EFFECT: readonly (readonly [why: string, prefix: string, keys: string])[] = [
  ['the node keeps and rotates logs', 'services.*', 'logging'],
  ['it is for development with Docker Compose', 'services.*', 'develop attach'],
  [
    TUNING,
    'services.*',
    'memswap_limit mem_swappiness oom_kill_disable oom_score_adj cpu_shares cpu_count cpu_percent cpu_rt_period cpu_rt_runtime cpuset ' +
      'blkio_config cgroup cgroup_parent storage_opt isolation domainname mac_address userns_mode uts device_cgroup_rules',
  ],
  ['services on a shared network are reached by their own names', 'services.*', 'external_links'],
  [TUNING, 'services.*.deploy', 'endpoint_mode rollback_config'],
  [TUNING, 'services.*.deploy.restart_policy', 'delay window'],
  [TUNING, 'services.*.deploy.update_config', 'max_failure_ratio'],
  ['the service runs once for each change', 'services.*.deploy', 'update_config'],
  ['the scheduler spreads replicas by itself', 'services.*.deploy.placement', 'preferences max_replicas_per_node'],
  ['the node chooses the GPU', 'services.*.deploy.resources.reservations.devices.*', 'device_ids options'],
  [ADDRESSES, 'services.*.networks.*', 'ipv4_address ipv6_address link_local_ips mac_address'],
  [TUNING, 'services.*.networks.*', 'priority gw_priority interface_name driver_opts'],
  [TUNING, 'services.*.volumes.*', 'consistency'],
  [TUNING, 'services.*.volumes.*.bind', 'selinux propagation recursive'],
  ['the file belongs to root', 'services.*.secrets.*', 'uid gid'],
  ['the file belongs to root', 'services.*.configs.*', 'uid gid'],
  ['it is not passed to docker build', 'services.*.build', 'isolation ulimits provenance sbom'],
  [ADDRESSES, 'networks.*', 'ipam enable_ipv4 enable_ipv6'],
  [TUNING, 'networks.*', 'driver_opts'],
  ...['networks', 'volumes', 'secrets', 'configs'].map(
    (section) => ["Docker's labels are not copied", `${section}.*`, 'labels'] as const,
  ),
];

/** The ports read one option of a network, which leaves the others over one by one. */
const isNetworkOption = ({ path }: Field) => path.length === 4 && path[0] === 'networks' && path[2] === 'driver_opts';

function whyWithoutEffect(field: Field): string | undefined {
  if (isNetworkOption(field)) return TUNING;
  const { path } = field;
  const matches = (prefix: string[]) =>
    prefix.length === path.length - 1 && prefix.every((part, i) => part === '*' || part === path[i]);
  return WITHOUT_EFFECT.find(
    ([, prefix, keys]) => matches(prefix.split('.')) && keys.split(' ').includes(String(path.at(-1))),
  )?.[0];
}

/** Whether a network's option is known only to tune or to open something. */
function isHarmless([option, value]: [string, Field]): boolean {
  if (/\.enable_(icc|ip_masquerade)$/.test(option)) return value.text() === 'true';
  return /(^|\.)(mtu|bridge\.name|default_bridge|container_iface_prefix|trusted_host_interfaces)$/.test(option);
}

/** Whether Docker would keep something private because of this key. */
function protects(field: Field): boolean {
  const key = field.path.at(-1);
  if (isNetworkOption(field)) return !isHarmless([String(key), field]);
  if (key === 'recursive') return field.text() === 'disabled' || field.text() === 'readonly';
  if (!field.isMapping) return false;
  if (key === 'storage_opt') return field.has('size');
  if (key === 'logging') return field.get('driver').text() === 'none';
  return key === 'driver_opts' && !field.entries().every(isHarmless);
}

/** Warns, and returns the messages of the errors. */
export function reportLeftovers(root: Field): string[] {
  return root.unread().flatMap((field) => {
    const why = whyWithoutEffect(field);
    if (why === undefined) return [field.error('this key is unknown or cannot be translated').message];
    field.warn(`has no effect: ${why}`, protects(field) ? 'exposure' : 'difference');
    return [];
  });
}
