/** The Node conditions about published ports that do not answer. Nodes write their messages, and `up` reads them. */
import { conditionTypeOf } from '../problems/node-faults.js';
import type { Node } from '../types/core-v1.js';

export interface BlockedPort {
  /** The Service or pod, as `namespace/name`. */
  readonly owner: string;
  /** In lower case. */
  readonly protocol: string;
  readonly port: number;
}

export type Firewall = 'ufw' | 'firewalld';

/** The reasons of the Events on a Service or pod when a node leaves out its port, and when it no longer does. */
export const PORT_IN_USE = 'PortInUse';
export const PORT_RELEASED = 'PortReleased';

/** Leaves room for a command in a condition's message. */
const MAX_LIST_LENGTH = 220;

export const portText = ({ port, protocol }: Omit<BlockedPort, 'owner'>): string => `${port}/${protocol}`;

function listOf(ports: readonly BlockedPort[]) {
  const all = [
    ...new Map(ports.toSorted((a, b) => a.port - b.port).map((one) => [`${portText(one)} (${one.owner})`, one])),
  ];
  let length = 0;
  const named = all.filter(([text]) => (length += text.length + 2) <= MAX_LIST_LENGTH);
  const more = all.length > named.length ? ` and ${all.length - named.length} more` : '';
  return { text: named.map(([text]) => text).join(', ') + more, named: named.map(([, port]) => port) };
}

function openingCommand(firewall: Firewall, ports: readonly BlockedPort[]): string {
  const texts = [...new Set(ports.map(portText))];
  return firewall === 'ufw'
    ? texts.map((text) => `ufw allow ${text}`).join('; ')
    : `firewall-cmd --permanent ${texts.map((text) => `--add-port=${text}`).join(' ')}; firewall-cmd --reload`;
}

export function closedPortsMessage(firewall: Firewall, ports: readonly BlockedPort[]): string {
  const { text, named } = listOf(ports);
  return `${firewall} closes ${text}. To open: \`${openingCommand(firewall, named)}\``;
}

export const portsInUseMessage = (ports: readonly BlockedPort[]): string => `programs listen on ${listOf(ports).text}`;

export const portInUseText = (port: Omit<BlockedPort, 'owner'>, node: string): string =>
  `port ${portText(port)} is not published on ${node}: a program there listens on it`;

/** `isCut` says that the node has more such ports than it names. */
export function blockedOn({ status }: Node, fault: 'FirewallClosesPorts' | 'PublishedPortInUse') {
  const condition = status?.conditions?.find(({ type }) => type === conditionTypeOf(fault));
  const message = (condition?.status === 'True' && condition.message) || '';
  const ports = [...message.matchAll(/ (\d{1,5})\/([a-z]{3,4}) \(([a-z\d./-]{1,320})\)/g)].map(
    ([, port, protocol = '', owner = '']): BlockedPort => ({ owner, protocol, port: Number(port) }),
  );
  return { ports, message, isCut: / and \d{1,9} more/.test(message) };
}

/** One line for each set of nodes whose firewalls close, or may close, the same ports of these owners. */
export function closedPortWarnings(nodes: readonly Node[], owners: ReadonlySet<string>): string[] {
  const byText = new Map<string, string[]>();
  for (const node of nodes) {
    const { ports, message, isCut } = blockedOn(node, 'FirewallClosesPorts');
    const firewall = message.startsWith('ufw') ? 'ufw' : 'firewalld';
    const own = ports.filter(({ owner }) => owners.has(owner));
    const texts = [
      ...(own.length > 0
        ? [`closes ${own.map(portText).join(', ')}; to open, run there: ${openingCommand(firewall, own)}`]
        : []),
      ...(isCut ? ['closes more published ports than it can name; see skein status'] : []),
    ];
    for (const text of texts) byText.set(text, [...(byText.get(text) ?? []), node.metadata.name ?? '']);
  }
  return [...byText].map(([text, names]) => `the firewall of ${names.join(', ')} ${text}`);
}
