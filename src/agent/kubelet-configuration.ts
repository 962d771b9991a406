/** What the kubelet shows at `/configz`: this agent's settings by the names of a `KubeletConfiguration`. */
import { X509Certificate } from 'node:crypto';
import type { Clock } from '../base/clock.js';
import { metricText } from '../node/kubelet/server/prometheus-text.js';
import type { Certificates } from '../security/identity/certificates.js';
import { logDirectoryOf } from './config-values.js';
import type { AgentConfig } from './config.js';

export const kubeletConfiguration = (config: AgentConfig, clusterDns: readonly string[]): object => ({
  kind: 'KubeletConfiguration',
  apiVersion: 'kubelet.config.k8s.io/v1beta1',
  port: config.kubeletPort,
  readOnlyPort: config.readOnlyPort,
  clusterDomain: config.clusterDomain,
  clusterDNS: clusterDns,
  maxPods: config.maxPods,
  podPidsLimit: config.podPidsLimit,
  containerLogMaxSize: `${config.containerLogMegabytes}Mi`,
  containerLogMaxFiles: config.containerLogFiles,
  podLogsDir: `${logDirectoryOf(config)}/pods`,
  imageGCHighThresholdPercent: config.imageGcHighPercent,
  imageGCLowThresholdPercent: config.imageGcLowPercent,
  enableServer: true,
  enableSystemLogHandler: true,
});

/** The API server's `/metrics` exports the other metrics, because all components share one process. */
export const isKubeletMetric = (name: string): boolean =>
  /^(?:kubelet|storage|process|nodejs|rest_client|skein_dns|skein_memory|skein_sleep|skein_volume)_/.test(name);

/** This kubelet uses one certificate as both server and client. */
export function certificateLife({ tls }: Pick<Certificates, 'tls'>, clock: Clock): string {
  const seconds = Math.round((Date.parse(new X509Certificate(tls.cert).validTo) - clock.nowMs()) / 1000);
  return ['client', 'server']
    .map((side) =>
      metricText(
        `kubelet_certificate_manager_${side}_ttl_seconds`,
        'gauge',
        `Seconds until the kubelet's ${side} certificate expires; it is renewed before`,
        [{ labels: {}, value: seconds }],
      ),
    )
    .join('');
}
