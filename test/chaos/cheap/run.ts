/** `scripts/chaos --cheap`: PostgreSQL on three cheap machines (P27). {@link STAGES} has what happens. */
import { setTimeout as sleep } from 'node:timers/promises';
import { copiedAtOf } from '../../../src/api/storage/lease-notes.js';
import type { Json } from '../../e2e/harness/api.js';
import { memoryMibOf, slowDisk } from '../../e2e/harness/cheap.js';
import { Cluster } from '../../e2e/harness/cluster.js';
import { eventually } from '../../support/eventually.js';
import { Commits } from './commits.js';
import { upload } from './upload.js';
import { postgres } from '../postgres.js';

export const STAGES = {
  upload: 'a pod stores 900 MB beside the database. Nothing may be killed or fail over',
  import: 'the database imports a table faster than its uplink, and loses power 35 s after a late copy has arrived',
  power: 'the database loses power while its copy follows, and must fail over',
} as const;
export type StageName = keyof typeof STAGES;

export interface CheapOptions {
  readonly stages: readonly StageName[];
  readonly patience: number;
  readonly log: (text: string) => void;
  readonly signal: AbortSignal;
}

export interface CheapVerdict {
  readonly findings: readonly string[];
  readonly broken: readonly string[];
}

const NAMESPACE = '/api/v1/namespaces/default';
const MAX_LOSS_MS = 60_000;
/** No commit may wait longer for another pod's upload. */
const MAX_PAUSE_MS = 20_000;
/** About 100 MB with its WAL, and so 80 s on the link. */
const IMPORT_ROWS = 400_000;
const HARM = ['VolumeFenced', 'VolumePoolFailed', 'VolumeFailedOver', 'VolumePodsMoved', 'Evicted', 'Killing'];
/** More than the small machine has. */
const REQUEST = `resources: { requests: { memory: ${memoryMibOf(2)}Mi } }`;

export const cheapText = ({ findings, broken }: CheapVerdict): string =>
  [...findings, ...broken.map((text) => `BROKEN: ${text}`)].join('\n');

export class CheapRun {
  private readonly cluster = new Cluster(undefined, true);
  private readonly findings: string[] = [];
  private readonly broken: string[] = [];
  private readonly commits = new Commits();
  private readonly limitMs: number;
  /** The host that is asked. It never has the database. */
  private readonly at = 2;

  constructor(private readonly options: CheapOptions) {
    this.limitMs = 600_000 * options.patience;
  }

  get logDir(): string {
    return this.cluster.logDir;
  }

  async open(): Promise<void> {
    const { cluster, options } = this;
    await cluster.openHosts(3);
    options.log('importing the image of PostgreSQL');
    await postgres.prepare?.(cluster);
    await cluster.startAgents(this.limitMs);
    const manifest = (await postgres.manifest()).replace(/( +)image: .*\n/, `$&$1${REQUEST}\n`);
    await (await cluster.api(this.at)).applyYaml(manifest);
    const { nodePort } = (await this.get(`${NAMESPACE}/services/db`)).spec.ports[0];
    await this.commits.open({ address: cluster.agent(this.at).address, port: nodePort }, this.limitMs);
    options.log('the database answers');
    const copies = await this.copyFollows();
    this.check(!copies.includes('h2'), `the copy is on ${copies.join()}, and h2 can never hold the pod`);
  }

  async run(): Promise<CheapVerdict> {
    const stop = new AbortController();
    const writing = this.commits.run(stop.signal);
    try {
      for (const stage of this.options.stages) {
        if (this.options.signal.aborted) break;
        this.options.log(`${stage}: ${STAGES[stage]}`);
        await this[stage]();
      }
    } finally {
      stop.abort();
      await writing;
    }
    return { findings: this.findings, broken: this.broken };
  }

  async close({ keepLogs }: { readonly keepLogs: boolean }): Promise<void> {
    await this.cluster.close();
    if (!keepLogs) await this.cluster.forgetLogs();
  }

  async upload(): Promise<void> {
    const before = await this.pod();
    const harmBefore = await this.harm();
    const sinceMs = performance.now();
    const isWhole = await upload(this.cluster, this.at, before.spec.nodeName, this.limitMs);
    const pauseMs = await this.commits.longestPauseSince(sinceMs, this.limitMs);
    const after = await this.pod();
    const restartsOf = ({ metadata, status }: Json) => `${metadata.uid} ${status.containerStatuses[0].restartCount}`;
    const harm = (await this.harm()).filter((text) => !harmBefore.includes(text));
    this.say(
      `upload: it took ${seconds(performance.now() - sinceMs)}, and the longest pause of commits was ${seconds(pauseMs)}`,
    );
    this.check(isWhole, 'the uploaded file is not whole');
    this.check(restartsOf(before) === restartsOf(after), 'the database was restarted by the upload');
    this.check(harm.length === 0, `without a fault: ${harm.join('; ')}`);
    this.check(pauseMs < MAX_PAUSE_MS * this.options.patience, `the upload held the commits for ${seconds(pauseMs)}`);
    this.check((await this.commits.lostMs()) === undefined, 'commits are missing after the upload');
  }

  async import(): Promise<void> {
    await this.copyFollows();
    const host = await this.writer();
    const sinceMs = performance.now();
    const load = (name: string) =>
      `create table ${name} as select n, repeat(md5(n::text), 3) from generate_series(1, ${IMPORT_ROWS}) n; checkpoint`;
    await this.commits.sql(load('first'), this.limitMs);
    const { cause } = await this.until('status warns', async () =>
      (await this.get('/skein/v1/problems')).items.find(({ rule }: Json) => rule === 'VolumeCopyTooSlow'),
    );
    this.say(`import: status warned after ${seconds(performance.now() - sinceMs)}: ${cause}`);
    const copiedMs = await this.copiedMs();
    await this.commits.sql(load('second'), this.limitMs);
    await this.until('a late copy arrives', async () => (await this.copiedMs()) > copiedMs);
    await sleep(35_000);
    const ageMs = Date.now() - (await this.copiedMs());
    await this.cutPower(host);
    // A failover takes about 20 s.
    const hasFailedOver = await this.commits.resume(60_000 * this.options.patience);
    if (!hasFailedOver) this.say(`import: the copy was ${seconds(ageMs)} old, and the pod waited for its machine`);
    await this.restorePower(host);
    await this.judgeLoss('import', hasFailedOver ? MAX_LOSS_MS : 0);
  }

  async power(): Promise<void> {
    await this.copyFollows();
    const host = await this.writer();
    const sinceMs = performance.now();
    await this.cutPower(host);
    const hasFailedOver = await this.commits.resume(180_000 * this.options.patience);
    this.check(hasFailedOver, 'the database did not fail over to a copy that followed');
    if (hasFailedOver) this.say(`power: commits went on after ${seconds(performance.now() - sinceMs)}`);
    await this.restorePower(host);
    await this.judgeLoss('power', MAX_LOSS_MS);
  }

  private async judgeLoss(stage: StageName, allowedMs: number): Promise<void> {
    this.check(await this.commits.resume(this.limitMs), 'the database did not come back');
    const lostMs = await this.commits.lostMs();
    this.say(`${stage}: ${lostMs === undefined ? 'no commit is' : `the commits of ${seconds(lostMs)} are`} missing`);
    this.check(lostMs === undefined || lostMs < allowedMs, `${stage}: more was lost than ${seconds(allowedMs)}`);
  }

  private async cutPower(host: number): Promise<void> {
    this.options.log(`  h${host} loses power`);
    await this.cluster.lab.run('power-cut', host);
    await this.cluster.agent(host).kill();
    this.cluster.closeConnections();
  }

  private async restorePower(host: number): Promise<void> {
    const { cluster } = this;
    await cluster.lab.run('start', host);
    await slowDisk(cluster.lab, host);
    await cluster.agent(host).start();
    await cluster.allReady(this.limitMs);
  }

  /** Resolves with the nodes of the volume once it has had a recent copy for a while. */
  private async copyFollows(): Promise<string[]> {
    await this.until('the copy follows', async () => {
      const { conditions } = (await this.get(`${NAMESPACE}/persistentvolumeclaims/data-db-0`)).status;
      const copied = conditions.find(({ type }: Json) => type === 'skein.dev/Copied');
      return copied.status === 'True' && Date.now() - (await this.copiedMs()) < 20_000;
    });
    const { metadata } = await this.get(`/api/v1/persistentvolumes/${await this.volume()}`);
    return metadata.annotations['volumes.skein.dev/copies'].split(',');
  }

  /** The instant that the newest copy has. */
  private async copiedMs(): Promise<number> {
    const path = `/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/volume-${await this.volume()}`;
    return Math.max(...copiedAtOf(await this.get(path)).values());
  }

  private async harm(): Promise<string[]> {
    const events: Json[] = (await this.get('/api/v1/events')).items;
    return events
      .filter(({ reason }) => HARM.includes(reason))
      .map(({ reason, message, count }) => `${reason} (${count}): ${message}`);
  }

  private readonly volume = async (): Promise<string> =>
    (await this.get(`${NAMESPACE}/persistentvolumeclaims/data-db-0`)).spec.volumeName;
  private readonly pod = () => this.get(`${NAMESPACE}/pods/db-0`);
  private readonly writer = async () => Number((await this.pod()).spec.nodeName.slice(1));

  private async get(path: string): Promise<Json> {
    return this.until(`${path} is read`, async () => (await this.cluster.api(this.at)).get(path));
  }

  private async until<T>(what: string, probe: () => Promise<T>) {
    return (await eventually(what, this.limitMs, probe, { pollMs: 1_000 })).value;
  }

  private say(text: string): void {
    this.options.log(`  ${text}`);
    this.findings.push(text);
  }

  private check(isKept: boolean, text: string): void {
    if (!isKept) this.broken.push(text);
  }
}

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`;
