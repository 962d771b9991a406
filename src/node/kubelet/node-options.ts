/** Reads the settings that describe this machine's Node. */
import { INGRESS_PORTS, SERVES_INGRESSES } from '../../api/skein/ingress-peers.js';
import type { Taint } from '../../api/types/core-v1.js';

export const EFFECTS = ['NoSchedule', 'PreferNoSchedule', 'NoExecute'] as const;

function splitAt(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}

/** `key=value`; the value may be empty. */
export const parseLabel = (text: string): [key: string, value: string] => splitAt(text, '=');

/** `key[=value]:Effect`; undefined without a known effect. */
export function parseTaint(text: string): Taint | undefined {
  const [label, written] = splitAt(text, ':');
  const [key, value] = parseLabel(label);
  const effect = EFFECTS.find((one) => one === written);
  return effect && { key, ...(value === '' ? {} : { value }), effect };
}

export interface NodeObjectSettings {
  readonly nodeLabels?: readonly string[] | undefined;
  readonly nodeTaints?: readonly string[] | undefined;
  readonly providerId?: string | undefined;
  readonly cloudProvider: 'none' | 'external';
}

interface IngressSettings {
  readonly ingress: boolean;
  readonly ingressHttpPort: number;
  readonly ingressHttpsPort: number;
}

const ingressAnnotations = ({ ingress, ingressHttpPort, ingressHttpsPort }: IngressSettings) => ({
  [SERVES_INGRESSES]: String(ingress),
  [INGRESS_PORTS]: `${ingressHttpPort},${ingressHttpsPort}`,
});

/** @param peer is absent on a worker. */
export const nodeOptionsOf = (
  config: NodeObjectSettings,
  address: { readonly own: string },
  peer?: IngressSettings,
) => ({
  ...(peer && { annotations: ingressAnnotations(peer) }),
  labels: Object.fromEntries((config.nodeLabels ?? []).map(parseLabel)),
  taints: (config.nodeTaints ?? []).flatMap((text) => parseTaint(text) ?? []),
  providerId: config.providerId,
  get providedAddress() {
    return config.cloudProvider === 'external' ? address.own : undefined;
  },
});
