/**
 * One exchange for each node method, as the clients and servers of release 400d1ee9 make it. Agents of two releases run beside each other
 * during an upgrade, so these requests and responses must never change. That release lacks the trash, and ignores `orOutdated` and the
 * headers of archives.
 */
import type { MethodName } from '../../../../src/api/node-calls/methods.js';
import type { ParametersOf } from '../../../../src/client/node-calls/calls.js';

export interface Message {
  /** Only the headers that the other end reads. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface Exchange<Name extends MethodName = MethodName> {
  readonly parameters: ParametersOf<Name>;
  readonly data?: string;
  readonly request: Message & { readonly line: string };
  readonly response: Message & { readonly status: number };
  /** A stream stands here as the text of its `content`. */
  readonly result: unknown;
}

const SHA256 = 'ab'.repeat(32);
const DIGEST = `sha256:${SHA256}`;
const CLAIM = { namespace: 'shop', claim: 'db' };
const TERM = { 'skein-volume-term': '7' };

const streams = (body: string) => ({ response: { status: 200, body }, result: { content: body } });
const answers = (body: string) => ({ response: { status: 200, body }, result: JSON.parse(body) as unknown });
const succeeds = (status: number) => ({ response: { status }, result: {} });
const posts = <const P>(path: string, parameters: P) => ({
  parameters,
  request: { line: `POST /skein/v1/${path}`, body: JSON.stringify(parameters) },
});
const framed = (path: string, json: string, data = '') => ({
  line: `POST /skein/v1/${path}`,
  headers: { 'skein-parameters-length': String(Buffer.byteLength(json)) },
  body: json + data,
});

export const EXCHANGES: { readonly [Name in MethodName]: Exchange<Name> } = {
  'kubelet.health': { parameters: {}, request: { line: 'GET /healthz' }, ...succeeds(200) },
  'volumes.prove': {
    parameters: { volume: 'data' },
    request: { line: 'GET /skein/v1/volume-proofs/data' },
    ...answers('[{"volume":"data","version":"7,2027-01-01T00:00:00.000000Z,true"}]'),
  },
  'volumes.list': {
    parameters: { volume: 'data' },
    request: { line: 'GET /skein/v1/volumes/data' },
    ...answers('["3.16"]'),
  },
  'volumes.read': {
    parameters: { volume: 'data', number: '3.16' },
    request: { line: 'GET /skein/v1/volumes/data/3.16' },
    ...streams('snapshot'),
  },
  'volumes.clone': {
    parameters: { volume: 'data', as: 'clone-new' },
    request: { line: 'GET /skein/v1/volumes/data/as/clone-new' },
    ...streams('snapshot'),
  },
  'volumes.receive': {
    parameters: { volume: 'data', number: '3.17' },
    data: 'snapshot',
    request: { line: 'PUT /skein/v1/volumes/data/3.17', body: 'snapshot' },
    ...succeeds(204),
  },
  'journals.open': {
    parameters: { volume: 'data', log: 'k3x', source: '10.244.1.1' },
    request: { line: 'POST /skein/v1/volume-logs/data/k3x?source=10.244.1.1' },
    ...answers('{"host":"10.244.2.1","port":40001,"key":"00ff"}'),
  },
  'journals.audit': {
    parameters: { volume: 'data', log: 'k3x', from: '3.16', to: '3.17' },
    request: { line: 'POST /skein/v1/volume-logs/data/k3x/audit?from=3.16&to=3.17' },
    ...answers('{"difference":"\\"/rows\\" (content)"}'),
  },
  'points.list': {
    ...posts('points/list', { volumes: ['data'], withSizes: true }),
    ...answers(
      '{"points":[{"volume":"data","atMs":5,"cause":"update","version":"v1","bytes":9}],"refusals":[],"isShort":false}',
    ),
  },
  'points.take': {
    ...posts('points/take', { volumes: ['data'], atMs: 5, cause: 'update', version: '' }),
    ...answers('["data"]'),
  },
  'points.rewind': {
    ...posts('points/rewind', { targets: [{ volume: 'data', toMs: 5 }], atMs: 7, version: '' }),
    ...answers('[]'),
  },
  'points.copy': { ...posts('points/copy', { volume: 'data', toMs: 5, as: 'then', bytes: 9 }), ...succeeds(204) },
  'points.changed': { ...posts('points/changed', { volumes: ['data'], atMs: 5 }), ...answers('["data"]') },
  'points.drop': { ...posts('points/drop', { volumes: ['data'] }), ...succeeds(204) },
  'points.names': {
    parameters: { volume: 'data' },
    request: { line: 'GET /skein/v1/volume-points/data' },
    ...answers('["clone-point-5-update--owner-3.16-data"]'),
  },
  'points.receive': {
    parameters: { volume: 'data', point: 'clone-point-5-update--owner-3.16-data' },
    data: 'difference',
    request: { line: 'PUT /skein/v1/volume-points/data/clone-point-5-update--owner-3.16-data', body: 'difference' },
    ...succeeds(204),
  },
  'nfs.prepare': {
    parameters: { volume: 'data' },
    request: { line: 'POST /skein/v1/nfs/data' },
    response: { status: 200, headers: TERM },
    result: { term: '7' },
  },
  'nfs.connect': {
    parameters: { volume: 'data' },
    data: 'call',
    request: { line: 'POST /skein/v1/nfs/data/connection', body: 'call' },
    response: { status: 200, headers: TERM, body: 'reply' },
    result: { term: '7', content: 'reply' },
  },
  'images.status': {
    parameters: { ref: 'docker.io/library/nginx:latest', platform: 'linux/amd64' },
    request: { line: 'GET /skein/images?ref=docker.io%2Flibrary%2Fnginx%3Alatest&platform=linux%2Famd64' },
    ...answers('{"id":"sha256:1","sizeBytes":5,"allowed":["f"]}'),
  },
  'images.save': {
    parameters: { ref: 'nginx:latest' },
    request: { line: 'GET /skein/images/blob?ref=nginx%3Alatest' },
    ...streams('archive'),
  },
  'releases.read': {
    parameters: { sha256: SHA256 },
    request: { line: `GET /skein/archives/${SHA256}` },
    ...streams('archive'),
  },
  'releases.pack': {
    parameters: {},
    request: { line: 'GET /skein/program' },
    response: { status: 200, headers: { 'skein-sha256': 'ab' }, body: 'archive' },
    result: { sha256: 'ab', content: 'archive' },
  },
  'policy.announce': {
    parameters: { pod: { uid: 'u', namespace: 'shop', name: 'web' }, addresses: ['10.244.1.2'] },
    request: {
      line: 'POST /skein/policy/pods',
      body: '{"pod":{"uid":"u","namespace":"shop","name":"web"},"addresses":["10.244.1.2"]}',
    },
    ...succeeds(204),
  },
  'blobs.has': {
    parameters: { digest: DIGEST },
    request: { line: `HEAD /skein/registry/blobs/${DIGEST}` },
    ...succeeds(200),
  },
  'blobs.read': {
    parameters: { digest: DIGEST },
    request: { line: `GET /skein/registry/blobs/${DIGEST}` },
    response: { status: 200, headers: { 'content-length': '5' }, body: 'layer' },
    result: { size: '5', content: 'layer' },
  },
  'blobs.write': {
    parameters: { digest: DIGEST, size: '5' },
    data: 'layer',
    request: { line: `PUT /skein/registry/blobs/${DIGEST}`, headers: { 'content-length': '5' }, body: 'layer' },
    ...succeeds(201),
  },
  'archives.hold': {
    parameters: { volumes: ['data', 'wal'] },
    request: { line: 'POST /skein/v1/volume-archives', body: '{"volumes":["data","wal"]}' },
    ...answers('[{"volume":"data","alias":"clone-held-a"},{"volume":"wal","alias":"clone-held-b"}]'),
  },
  'archives.save': {
    parameters: { volume: 'data', orOutdated: 'true' },
    request: { line: 'GET /skein/v1/volume-archives/data', headers: { 'skein-outdated-copy': 'true' } },
    ...streams('tar'),
    result: { content: 'tar', warning: undefined },
  },
  'archives.savePath': {
    parameters: { path: '/srv/db' },
    request: { line: 'POST /skein/v1/path-archives/save', body: '{"path":"/srv/db"}' },
    ...streams('tar'),
  },
  'archives.loadPath': {
    parameters: { path: '/srv/db', replace: true, archiveBytes: 3 },
    data: 'tar',
    request: framed('path-archives/load', '{"path":"/srv/db","replace":true,"archiveBytes":3}', 'tar'),
    ...answers('["a note"]'),
  },
  'pool.use': {
    parameters: {},
    request: { line: 'GET /skein/v1/volume-pool' },
    ...answers('{"pool":{"volumes":1,"snapshots":2,"copies":3,"loading":0,"trash":4,"other":5,"used":15,"free":9}}'),
  },
  'backups.progress': {
    parameters: {},
    request: { line: 'GET /skein/v1/volume-backups/progress' },
    ...answers('1024'),
  },
  'staging.room': {
    parameters: { bytes: 3, isDirectory: false, old: ['data'] },
    request: { line: 'POST /skein/v1/staging/room', body: '{"bytes":3,"isDirectory":false,"old":["data"]}' },
    ...answers('{"roomBytes":9,"safeBytes":5,"oldBytes":2,"trashBytes":0,"keepsOld":true}'),
  },
  'staging.unpack': {
    parameters: { name: 'staged-a-0', archiveBytes: 3, volumeBytes: 9 },
    data: 'tar',
    request: framed('staging/unpack', '{"name":"staged-a-0","archiveBytes":3,"volumeBytes":9}', 'tar'),
    ...answers('["a note"]'),
  },
  'staging.has': {
    parameters: { name: 'staged-a-0', path: '/srv/db' },
    request: { line: 'POST /skein/v1/staging/has', body: '{"name":"staged-a-0","path":"/srv/db"}' },
    ...answers('true'),
  },
  'staging.swap': {
    parameters: { name: 'staged-a-0', volume: 'data' },
    request: { line: 'POST /skein/v1/staging/swap', body: '{"name":"staged-a-0","volume":"data"}' },
    ...answers('{"isDone":true,"notes":[]}'),
  },
  'staging.discard': {
    parameters: { name: 'staged-a-0' },
    request: { line: 'POST /skein/v1/staging/discard', body: '{"name":"staged-a-0"}' },
    response: { status: 204 },
    result: {},
  },
  'archives.load': {
    parameters: { volume: '_trial', archiveBytes: '3', volumeBytes: '1024', isDirectory: 'false' },
    data: 'tar',
    request: {
      line: 'PUT /skein/v1/volume-archives/_trial',
      headers: { 'skein-archive-bytes': '3', 'skein-volume-bytes': '1024', 'skein-directory': 'false' },
      body: 'tar',
    },
    response: { status: 204, headers: { warning: '299 - "a note"' } },
    result: { warning: '299 - "a note"' },
  },
  'backups.save': {
    parameters: { id: 'b1', schedule: 'daily', ...CLAIM, volume: 'data', orOutdated: false },
    request: {
      line: 'POST /skein/v1/volume-backups',
      body: '{"id":"b1","schedule":"daily","namespace":"shop","claim":"db","volume":"data","orOutdated":false}',
    },
    ...answers('{"error":"restic is not installed","unable":true}'),
  },
  'linkedVolumes.list': {
    parameters: CLAIM,
    request: framed('linked-volumes/list', '{"namespace":"shop","claim":"db"}'),
    ...answers('[{"id":"a","ageMs":1.5}]'),
  },
  'linkedVolumes.take': {
    parameters: { ...CLAIM, volume: 'data', id: 'b', have: ['a'], isFinal: false },
    request: framed(
      'linked-volumes/take',
      '{"namespace":"shop","claim":"db","volume":"data","id":"b","have":["a"],"isFinal":false}',
    ),
    ...answers('{"id":"b","base":"a"}'),
  },
  'linkedVolumes.send': {
    parameters: { ...CLAIM, id: 'b', base: 'a' },
    request: framed('linked-volumes/send', '{"namespace":"shop","claim":"db","id":"b","base":"a"}'),
    ...streams('snapshot'),
  },
  'linkedVolumes.receive': {
    parameters: { ...CLAIM, id: 'b', bytes: 1024, ageMs: 2 },
    data: 'snapshot',
    request: framed(
      'linked-volumes/receive',
      '{"namespace":"shop","claim":"db","id":"b","bytes":1024,"ageMs":2}',
      'snapshot',
    ),
    ...answers('null'),
  },
  'linkedVolumes.confirm': {
    parameters: { ...CLAIM, id: 'b', ageMs: 2 },
    request: framed('linked-volumes/confirm', '{"namespace":"shop","claim":"db","id":"b","ageMs":2}'),
    ...answers('null'),
  },
  'linkedVolumes.restore': {
    parameters: { ...CLAIM, volume: 'data', bytes: 1024 },
    request: framed('linked-volumes/restore', '{"namespace":"shop","claim":"db","volume":"data","bytes":1024}'),
    ...answers('null'),
  },
  'linkedVolumes.retain': {
    parameters: { namespace: 'shop', claims: ['db'] },
    request: framed('linked-volumes/retain', '{"namespace":"shop","claims":["db"]}'),
    ...answers('null'),
  },
  'linkedImages.pull': {
    parameters: { namespace: 'shop', reference: 'web:1', pullSecrets: ['é'] },
    request: framed('linked-images/pull', '{"namespace":"shop","reference":"web:1","pullSecrets":["é"]}'),
    ...answers('null'),
  },
  'containers.read': {
    parameters: { service: 'web.shop', topic: 'stats', pod: 'web-0', id: 'a1', name: 'shop-web-1', query: 'stream=0' },
    request: { line: 'GET /skein/v1/containers/web.shop/stats?pod=web-0&id=a1&name=shop-web-1&query=stream%3D0' },
    ...streams('{}\n'),
  },
  'reboot.state': {
    parameters: {},
    request: { line: 'GET /skein/v1/reboot' },
    ...answers('{"boot":"b1","nowMs":5,"attempt":{"round":"r1"},"due":{"allowDowntime":false}}'),
  },
  'reboot.start': {
    parameters: { boot: 'b1', round: 'r1', answeredMs: 5 },
    request: { line: 'POST /skein/v1/reboot', body: '{"boot":"b1","round":"r1","answeredMs":5}' },
    ...answers('{}'),
  },
  'trash.list': { parameters: {}, request: { line: 'GET /skein/v1/volume-trash' }, ...answers('{"items":[]}') },
  'trash.restore': {
    parameters: { id: 'data-1', ...CLAIM },
    request: { line: 'POST /skein/v1/volume-trash/data-1?namespace=shop&claim=db' },
    ...answers('{"id":"data-1"}'),
  },
  'trash.purge': {
    parameters: { id: 'data-1' },
    request: { line: 'DELETE /skein/v1/volume-trash/data-1' },
    ...answers('{"id":"data-1"}'),
  },
  'builds.run': {
    parameters: { namespace: 'shop', pod: 'build-1', rights: '{}' },
    data: '{}\ntar',
    request: { line: 'POST /skein/v1/builds?namespace=shop&pod=build-1&rights=%7B%7D', body: '{}\ntar' },
    ...streams('{"isBuilt":true}\ntar'),
  },
  'builds.check': { parameters: {}, request: { line: 'GET /skein/v1/builder' }, ...answers('{"problem":"none"}') },
  'logs.read': {
    parameters: { namespace: 'shop', labelSelector: 'app=web', tailLines: '10', follow: 'true' },
    request: { line: 'GET /podLogs?namespace=shop&labelSelector=app%3Dweb&tailLines=10&follow=true' },
    ...streams('a line\n'),
  },
  'usage.read': {
    parameters: { namespace: 'shop', sinceMs: 5 },
    request: { line: 'POST /skein/v1/usage', body: '{"namespace":"shop","sinceMs":5}' },
    ...answers(
      '{"series":[{"key":"shop/service/web","rows":[[2,1.5,1024,0,7,0]],"now":{"cpu":0.1,"memory":1024,"disk":0}}]}',
    ),
  },
  'worker.upgradeState': { parameters: {}, request: { line: 'GET /skein/v1/upgrade' }, ...answers('{"build":"b"}') },
  'worker.upgrade': {
    parameters: { sha256: SHA256, from: 'n1' },
    request: { line: `POST /skein/v1/upgrade?sha256=${SHA256}&from=n1` },
    ...answers('{"build":"b"}'),
  },
  'worker.promote': {
    parameters: {},
    data: 'token',
    request: { line: 'POST /skein/v1/role', body: 'token' },
    ...answers('{"role":"peer"}'),
  },
};
