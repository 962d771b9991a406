/** The site that moves between clusters: a database on a volume with copies, a web front end from the cluster's own registry, and an Ingress. */
import { request } from 'node:http';
import { parseAllDocuments } from 'yaml';
import type { Json } from '../../e2e/harness/api.js';
import type { Member } from '../../e2e/harness/federation.js';
import type { Engine } from '../engine.js';
import { postgres } from '../postgres.js';
import { rowsFile } from '../rows-file.js';

export const NAMESPACE = 'shop';
export const PROTECTION = `/apis/federation.skein.dev/v1alpha1/protections/${NAMESPACE}`;
export const ZONE = 'example.test';
export const HOST = `shop.${ZONE}`;
/** In the command line of the front end's processes, and of no others. */
export const WEB_ROOT = '/shop-front-end';
const WEB_IMAGE = `skein.internal/${NAMESPACE}/web:1`;
const TIMEOUT_MS = 3_000;

/** How the front end's scripts ask the database. */
export interface Backend {
  readonly engine: Engine;
  /** Has the database's client. */
  readonly image: string;
  /** Commits the row `$N`. */
  readonly commit: string;
  readonly rows: string;
  /** Prints the rows in the database's own container. */
  readonly ownRows: readonly string[];
}

const PSQL = 'PGCONNECT_TIMEOUT=2 psql -qtA -h db -U postgres';
const TABLE = 'create table if not exists rows (n int primary key)';

export const BACKENDS: Readonly<Record<'file' | 'postgres', Backend>> = {
  file: {
    engine: rowsFile,
    image: WEB_IMAGE,
    commit: 'timeout 2 wget -qO- "http://database:8080/cgi-bin/append?$N" | grep -q ok',
    rows: 'timeout 2 wget -qO- http://database:8080/rows',
    ownRows: ['cat', '/data/rows'],
  },
  postgres: {
    engine: postgres,
    image: 'postgres:skein',
    commit: `${PSQL} -c '${TABLE}' -c "insert into rows values ($N)"`,
    rows: `${PSQL} -c 'select n from rows'`,
    ownRows: ['psql', '-qtA', '-h', '/tmp', '-U', 'postgres', '-c', 'select n from rows'],
  },
};

const cgi = (command: string) => `#!/bin/sh
N=$((QUERY_STRING + 0))
out=$(${command} 2>/dev/null) && printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$out" || printf 'Status: 503\\r\\n\\r\\n'
`;

const START = `cd ${WEB_ROOT} && mkdir -p cgi-bin && printf %s "$COMMIT" >cgi-bin/commit && printf %s "$ROWS" >cgi-bin/rows &&
chmod +x cgi-bin/* && trap exit TERM && { ./busybox httpd -f -p 8080 -h ${WEB_ROOT} & wait; }`;

function frontEnd({ image, commit, rows }: Backend): Json[] {
  const labels = { app: 'web' };
  const volumeMounts = [{ name: 'root', mountPath: WEB_ROOT }];
  const web = {
    name: 'web',
    image,
    command: ['sh', '-c', START],
    env: [
      { name: 'COMMIT', value: cgi(commit) },
      { name: 'ROWS', value: cgi(rows) },
    ],
    readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 },
    volumeMounts,
  };
  const pod = {
    terminationGracePeriodSeconds: 2,
    initContainers: [{ name: 'server', image: WEB_IMAGE, command: ['cp', '/bin/busybox', WEB_ROOT], volumeMounts }],
    containers: [web],
    volumes: [{ name: 'root', emptyDir: {} }],
  };
  const metadata = { name: 'web' };
  const path = { path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { number: 8080 } } } };
  return [
    {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata,
      spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } },
    },
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { selector: labels, ports: [{ port: 8080 }] } },
    {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'Ingress',
      metadata,
      spec: { rules: [{ host: HOST, http: { paths: [path] } }] },
    },
  ];
}

export const databaseObjects = async ({ engine }: Backend): Promise<Json[]> =>
  parseAllDocuments(await engine.manifest()).map((document) => document.toJS());

export async function apply(member: Member, items: readonly Json[]): Promise<void> {
  const input = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
  await member.kubectlMust(member.entry.host, ['apply', '-n', NAMESPACE, '-f', '-'], { input });
}

export async function deployShop(home: Member, backend: Backend): Promise<void> {
  await home.createNamespace(NAMESPACE, home.entry.host);
  await home.lab.docker(home.entry.host, 'tag', 'busybox:skein', 'web:1');
  await home.skein('image', 'push', 'web:1', '--namespace', NAMESPACE);
  await apply(home, [...(await databaseObjects(backend)), ...frontEnd(backend)]);
}

export const rowsIn = (text: string): number[] => text.split('\n').filter(Boolean).map(Number);

/** Asks the site at one of its addresses. Rejects unless it answers 200. */
export function askShop(address: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { host: address, path, headers: { host: HOST }, agent: false };
    const sent = request({ ...options, signal: AbortSignal.timeout(TIMEOUT_MS) }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      response.on('error', reject);
      response.on('end', () =>
        response.statusCode === 200 ? resolve(text) : reject(new Error(`the site answered ${response.statusCode}`)),
      );
    });
    sent.on('error', reject).end();
  });
}
