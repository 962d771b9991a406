/** The message of the Node condition `skein.dev/FirewallBypassed`, which nodes write and `skein up` reads. */
import { conditionTypeOf } from '../problems/node-faults.js';
import type { Node } from '../types/core-v1.js';

const MAX_NAMED = 10;

export function openPortsMessage(
  firewall: string,
  ports: readonly { readonly owner: string; readonly protocol: string; readonly port: number }[],
  maxNamed = MAX_NAMED,
): string {
  const sorted = ports.toSorted((a, b) => a.port - b.port);
  const names = [...new Set(sorted.map(({ owner, protocol, port }) => `${port}/${protocol} (${owner})`))];
  const more = names.length > maxNamed ? ` and ${names.length - maxNamed} more` : '';
  return `open despite ${firewall}: ${names.slice(0, maxNamed).join(', ')}${more}`;
}

/** One line for each set of nodes at which the same ports of the namespace are, or may be, open in that way. */
export function openPortWarnings(nodes: readonly Node[], namespace: string): string[] {
  const byPorts = new Map<string, string[]>();
  for (const { metadata, status } of nodes) {
    const condition = status?.conditions?.find(({ type }) => type === conditionTypeOf('FirewallBypassed'));
    const message = (condition?.status === 'True' && condition.message) || '';
    const ports = [...message.matchAll(/ (\d{1,5}\/[a-z]{3,4}) \(([a-z\d-]{1,63})\//g)]
      .filter(([, , owner]) => owner === namespace)
      .map(([, port]) => port);
    const isCut = message !== '' && !message.endsWith(')');
    const text = [...ports, ...(isCut ? ['the ports that `skein check` lists there'] : [])].join(', ');
    if (text !== '') byPorts.set(text, [...(byPorts.get(text) ?? []), metadata.name ?? '']);
  }
  return [...byPorts].map(
    ([ports, names]) =>
      `open despite the firewall of ${names.join(', ')}: ${ports}. With the setting \`hostFirewall: enforce\` there, the firewall decides`,
  );
}
