/** Wires the kubelet's HTTP servers and the routes that skein adds to them. */
import { readOnlyHostOf } from '../node/kubelet/server/read-only-view.js';
import { inNetwork, parseAddress, parseNetwork } from '../base/ip-address.js';
import type { ImageManager } from '../node/images/image-manager.js';
import { imageHandlers } from '../node/images/image-server.js';
import type { MachineFacts } from '../platform/host/machine-facts.js';
import { KubeletServer } from '../node/kubelet/server/kubelet-server.js';
import type { Runtime } from '../node/runtime/runtime.js';
import { buildInfo } from '../admin/cluster-metrics.js';
import { type NodeDeps } from '../node/kubelet/node-kubelet.js';
import { certificateLife, isKubeletMetric, kubeletConfiguration } from './kubelet-configuration.js';
import { callerOf, kubeletAuthorization } from '../security/authz/kubelet-access.js';
import { releaseHandlers } from '../admin/upgrades.js';
import { PrometheusMetrics } from '../platform/observability/metrics.js';
import { HealthSlis } from '../control/apiserver/http/health-slis.js';
import type { NodeSettings } from './node-settings.js';
import type { Kubelet } from '../node/kubelet/kubelet.js';
import type { NodeVolumes } from '../volumes/node-volumes.js';
import { machineSpec } from '../node/kubelet/server/machine-spec.js';
import { cachedInventory } from '../platform/host/inventory.js';
import type { NodeHandlers } from '../client/node-calls/calls.js';
import { methodServer } from '../client/node-calls/server.js';
import type { NodeDisk } from '../api/node-calls/method.js';
import { poolMountIn } from '../volumes/pool/machine-pool.js';
import { diskProgress } from '../platform/host/disk-progress.js';
import { dnsIp } from '../api/service-addresses.js';

export interface KubeletServerParts {
  readonly kubelet: Kubelet;
  readonly runtime: Runtime;
  readonly images: Pick<ImageManager, 'allowed'>;
  readonly facts: Omit<MachineFacts, 'pressure'>;
  readonly volumeUse: NodeVolumes['use'];
  readonly importFiles: NodeVolumes['importFiles'];
  readonly handlers: NodeHandlers;
}

function isPodAddress({ clusterCidr, ipv6 }: NodeSettings, text: string): boolean {
  const address = parseAddress(text);
  const networks = [clusterCidr, ipv6.current?.prefix].flatMap((cidr) => parseNetwork(cidr) ?? []);
  // What cannot be parsed (a link-local address with its zone) gets the least access.
  return address === undefined || networks.some((network) => inNetwork(address, network));
}

export function createKubeletServer(deps: NodeDeps, parts: KubeletServerParts, settings: NodeSettings): KubeletServer {
  const { kubelet, runtime } = parts;
  const { config, nodeName } = settings;
  const inventory = cachedInventory(deps.clock);
  const images = imageHandlers(runtime, (id, name) => parts.images.allowed(id, name));
  const { metrics } = deps;
  const slis = new HealthSlis([], 'healthz');
  const writeProgress = (disk: NodeDisk) =>
    diskProgress(disk === 'pool' ? poolMountIn(config.dataDir) : config.dataDir, 'writes');
  return new KubeletServer(
    {
      ...deps,
      pods: kubelet,
      runtime,
      nodeName,
      machineSpec: async () => machineSpec(parts.facts, await inventory()),
      configuration: () => kubeletConfiguration(config, [dnsIp(settings.serviceCidr)]),
      root: config.dataDir,
      volumeUse: parts.volumeUse,
      importFiles: parts.importFiles,
      slisText: () => slis.text(),
      ...(metrics instanceof PrometheusMetrics
        ? {
            metricsText: async () =>
              buildInfo() +
              certificateLife(settings.certificates, deps.clock) +
              (await metrics.render(isKubeletMetric)),
          }
        : {}),
    },
    {
      host: settings.listenHost,
      port: config.kubeletPort,
      ...(config.readOnlyPort === 0 ? {} : { readOnlyPort: config.readOnlyPort }),
      readOnlyHost: readOnlyHostOf(config, settings.listenHost),
      readOnlyDetails: config.readOnlyDetails,
      isPodAddress: (address) => isPodAddress(settings, address),
      tls: { ...settings.certificates.tls, requestCert: true, rejectUnauthorized: false },
      renewals: settings.certificates,
      authorize: kubeletAuthorization(settings.access, nodeName),
      extra: [methodServer({ ...deps, callerOf, writeProgress }, { ...releaseHandlers, ...images, ...parts.handlers })],
    },
  );
}
