/** Removes from an answer what differs from run to run: times, identifiers and allocations. */
import { isContainer, isDoc, json, listAt, textAt, type Doc } from './documents.js';
import type { Answer } from './server.js';

const DAY_MS = 86_400_000;

/** What the request itself has (`sent`) stays. */
const scrub = (text: string, sent: string, nowMs: number): string =>
  text
    .replace(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g, 'UID')
    .replace(/kube-api-access-\w{5}/g, 'kube-api-access-X')
    .replace(/gen-[a-z0-9]{5}\b/g, 'gen-X')
    .replace(/20[2-9]\d-\d\d-\d\dT[\d:.]+Z/g, (time) => (Math.abs(Date.parse(time) - nowMs) < DAY_MS ? 'NOW' : time))
    .replace(/0xc[0-9a-f]{9}/g, 'POINTER')
    .replace(/\b10\.(9[6-9]|10\d|11[01])\.\d+\.\d+/g, (ip) => (sent.includes(ip) ? ip : 'IP'))
    .replace(/([nN]odePort":)(3\d{4})/g, (all, key: string, port: string) =>
      sent.includes(port) ? all : `${key}30000`,
    )
    .replace(/\b(\d+:)3\d{4}(?=\/(TCP|UDP))/g, '$130000');

function normalizeMetadata(metadata: Doc, sent: string): void {
  if (metadata['resourceVersion']) metadata['resourceVersion'] = 'RV';
  if (metadata['continue']) metadata['continue'] = 'CONTINUE';
  const name = textAt(metadata, 'name');
  if (metadata['generateName'] && name.length > 5 && !sent.includes(`"${name}"`)) metadata['name'] = name.slice(0, -5);
  if (!metadata['managedFields']) return;
  const entries = listAt(metadata, 'managedFields')
    .filter((entry) => !/^(skein|kube-|api-priority)/.test(textAt(entry, 'manager')))
    .map((entry) => [['manager', 'operation', 'subresource'].map((key) => textAt(entry, key)).join('/'), entry]);
  metadata['managedFields'] = Object.fromEntries(entries);
}

/** What a role allows, however its rules are grouped and ordered: the verbs for each resource or path. */
function permissionsOf(role: unknown): Doc {
  const verbs = new Map<string, unknown[]>();
  for (const rule of listAt(role, 'rules')) {
    const names = listAt(rule, 'resourceNames').join();
    const resources = listAt(rule, 'apiGroups').flatMap((group) =>
      listAt(rule, 'resources').map((resource) => `${String(group)}/${String(resource)} ${names}`.trim()),
    );
    for (const target of [...resources, ...listAt(rule, 'nonResourceURLs').map(String)]) {
      verbs.set(target, [...(verbs.get(target) ?? []), ...listAt(rule, 'verbs')]);
    }
  }
  return Object.fromEntries(
    [...verbs].map(([target, all]) => [target, [...new Set(all.map(String))].sort().join(' ')]),
  );
}

/** Only the age of a new object is hidden. That of a fixed time is compared, because skein answers on the day of the recording. */
const withoutAge = (cell: string): string => (/^\d+s$/.test(cell) ? 'AGE' : cell);

function walk(value: unknown, sent: string): void {
  if (!isContainer(value)) return;
  if (isDoc(value['metadata']) && value['kind'] !== 'Status') normalizeMetadata(value['metadata'], sent);
  for (const child of Object.values(value)) walk(child, sent);
}

/** `sent` is the text of the values that the request chose, and `nowMs` the time on the server's clock. */
export function normalize(answer: Answer, sent: string, nowMs: number): Answer {
  const body: unknown = JSON.parse(scrub(json(answer.body), sent, nowMs));
  for (const row of listAt(body, 'rows').filter(isDoc)) {
    row['cells'] = listAt(row, 'cells').map((cell) => (typeof cell === 'string' ? withoutAge(cell) : cell));
  }
  // Descriptions are each project's own text.
  for (const column of listAt(body, 'columnDefinitions').filter(isDoc)) delete column['description'];
  const isDefault = textAt(body, 'metadata', 'labels', 'kubernetes.io/bootstrapping') === 'rbac-defaults';
  if (isDefault && isDoc(body)) body['rules'] = permissionsOf(body);
  walk(body, sent);
  return { ...answer, body };
}
