/**
 * A site is protected by a standby, loses its home and is moved back, while a client commits numbered rows by the site's name. Each step throws
 * when a promise is broken, and returns what it measured.
 */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Json } from '../../e2e/harness/api.js';
import type { Federation, Member } from '../../e2e/harness/federation.js';
import { eventually } from '../../support/eventually.js';
import { providerSecret, startNameServer, type NameServer } from '../../integration/dns-providers/name-server.js';
import {
  apply,
  askShop,
  databaseObjects,
  deployShop,
  HOST,
  NAMESPACE,
  PROTECTION,
  rowsIn,
  WEB_ROOT,
  ZONE,
  type Backend,
} from './shop.js';

const ROW_MS = 250;
const LOOK_MS = 500;

interface Row {
  readonly number: number;
  /** When the commit was acknowledged. */
  readonly atMs: number;
  readonly by: Member | undefined;
}

export interface Takeover {
  /** From the fault until the standby acknowledged a row that was sent to the site's name. */
  readonly servingMs: number;
  readonly shownLagMs: number;
  /** How long before the fault the oldest missing row was acknowledged; 0 if none from before it is missing. */
  readonly lostMs: number;
  readonly missing: readonly number[];
  /** From the fault until the home's front end was last seen running. */
  readonly homeRanMs: number;
}

export class Drill {
  private readonly home: Member;
  private readonly standby: Member;
  private readonly ending = new AbortController();
  private names: NameServer | undefined;
  private running: Promise<unknown> = Promise.resolve();
  private committed: Row[] = [];
  private number = 0;
  private isExclusive = false;
  private ranTwice = false;
  private homeSeenMs = 0;

  /** @param limitMs for each thing that is awaited. */
  constructor(
    private readonly federation: Federation<'home' | 'standby'>,
    private readonly backend: Backend,
    private readonly limitMs = 120_000,
  ) {
    ({ home: this.home, standby: this.standby } = federation.members);
  }

  /** Starts the name server and the site, and links the clusters to each other and to the witness. */
  async open(): Promise<void> {
    const { federation, home, standby, backend } = this;
    const names = await startNameServer({ zone: ZONE, address: federation.lab.address(1).replace(/\d+$/, '254') });
    this.names = names;
    for (const member of federation.all) await backend.engine.prepare?.(member);
    await Promise.all([
      deployShop(home, backend),
      federation.link(home, standby, NAMESPACE),
      ...federation.all.map((member) => federation.linkWitness(member)),
    ]);
    const provider = providerSecret(names.secretData(NAMESPACE));
    for (const member of federation.all)
      await (await member.anyApi()).call('POST', '/api/v1/namespaces/kube-system/secrets', provider);
    this.running = Promise.all([this.write(), this.watchFrontEnds()]);
  }

  async close(): Promise<void> {
    this.ending.abort();
    try {
      await this.running;
    } finally {
      await this.names?.stop();
    }
  }

  /** Resolves when the site answers by name and the standby is ready. */
  async protect({ exclusive }: { readonly exclusive: boolean }): Promise<void> {
    const flags = exclusive ? ['--exclusive', '--witness', 'witness'] : ['--available'];
    await this.home.skein('protect', NAMESPACE, '--standby', this.standby.name, ...flags);
    this.isExclusive = exclusive;
    await this.servedBy(this.home, performance.now());
    await this.ready(this.home);
  }

  async unprotect(): Promise<void> {
    await this.home.skein('unprotect', NAMESPACE);
    this.isExclusive = false;
  }

  /** The site must answer from the standby. */
  async loseHome(how: 'power' | 'freeze'): Promise<Takeover> {
    const { home, standby } = this;
    const shownLagMs = await this.ready(standby);
    const faultMs = performance.now();
    if (how === 'power') await home.powerOff();
    else home.freeze();
    const { atMs } = await this.servedBy(standby, faultMs);
    const missing = await this.missingRows();
    const lostMs = Math.max(0, ...missing.map((row) => faultMs - row.atMs));
    this.committed = this.committed.filter((row) => !missing.includes(row));
    assert.ok(!this.ranTwice, 'an exclusive namespace ran in both clusters');
    const homeRanMs = Math.max(0, this.homeSeenMs - faultMs);
    return { servingMs: atMs - faultMs, shownLagMs, lostMs, missing: missing.map(({ number }) => number), homeRanMs };
  }

  /** Powers the home on while it reaches nobody. It still believes that it is the home, and must start nothing. */
  async bootOffline(): Promise<void> {
    const { federation, home } = this;
    const bootMs = Date.now();
    await federation.cut(home);
    await home.powerOn();
    await this.until('the front end is refused for want of a permit', async () => {
      const events = await (await home.anyApi()).list(`/api/v1/namespaces/${NAMESPACE}/events`);
      return events.some(
        ({ involvedObject, message, lastTimestamp }) =>
          involvedObject.name.startsWith('web-') &&
          message.includes('has no permit') &&
          Date.parse(lastTimestamp) > bootMs,
      );
    });
    assert.ok(!this.ranTwice, 'an exclusive namespace ran in both clusters');
    await federation.heal();
  }

  /** Once the former home runs again: it becomes the standby, and gets the site back without losing a row. */
  async moveBack(): Promise<{ readonly outageMs: number }> {
    const { home, standby } = this;
    await this.ready(standby);
    await this.until('the move is accepted', async () => {
      const { code, stderr } = await standby.trySkein(['move', NAMESPACE, '--to', home.name], { timeoutMs: 180_000 });
      // On a busy machine the readiness may have lapsed again.
      assert.equal(code, 0, stderr);
      return true;
    });
    const last = this.committed.findLast(({ by }) => by === standby)?.atMs ?? 0;
    const first = await this.servedBy(home, last);
    assert.ok(!this.ranTwice, 'an exclusive namespace ran in both clusters');
    assert.deepEqual(
      (await this.missingRows()).map(({ number, by }) => `row ${number}, committed by ${by?.name}`),
      [],
    );
    return { outageMs: first.atMs - last };
  }

  /** Runs a second database on the newest snapshot that the home has kept, which must have these rows. */
  async restoreUnsent(missing: readonly number[]): Promise<void> {
    const { home, backend } = this;
    const api = await home.anyApi();
    const snapshots = await api.list(
      `/apis/snapshot.storage.k8s.io/v1/namespaces/${NAMESPACE}/volumesnapshots?labelSelector=federation.skein.dev/unsent`,
    );
    const age = ({ metadata }: Json) => Date.parse(metadata.creationTimestamp);
    const name = snapshots.toSorted((a, b) => age(b) - age(a))[0]?.metadata.name;
    assert.ok(name, 'the former home has kept no snapshot');
    const { template, volumeClaimTemplates } = (await databaseObjects(backend)).find(
      ({ kind }) => kind === 'StatefulSet',
    ).spec;
    const dataSource = { apiGroup: 'snapshot.storage.k8s.io', kind: 'VolumeSnapshot', name };
    const metadata = { name: 'unsent' };
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'unsent' } }];
    await apply(home, [
      {
        apiVersion: 'v1',
        kind: 'PersistentVolumeClaim',
        metadata,
        spec: { ...volumeClaimTemplates[0].spec, dataSource },
      },
      { apiVersion: 'v1', kind: 'Pod', metadata, spec: { ...template.spec, volumes } },
    ]);
    const kubectl = (...words: readonly string[]) => home.kubectlMust(home.entry.host, ['-n', NAMESPACE, ...words]);
    await kubectl('wait', '--for=condition=Ready', 'pod/unsent', '--timeout=55s');
    const kept = new Set(rowsIn(await kubectl('exec', 'unsent', '--', ...backend.ownRows)));
    assert.deepEqual(
      missing.filter((number) => !kept.has(number)),
      [],
    );
    await kubectl('delete', 'pod/unsent', 'pvc/unsent', '--wait=false');
  }

  /** Waits until a cluster shows the standby as ready; resolves with the age of the data that it shows. */
  private ready(member: Member): Promise<number> {
    return this.until(`${member.name} shows the standby as ready`, async () => {
      const { status } = await (await member.anyApi()).get(PROTECTION);
      const ready = status.conditions.find(({ type }: Json) => type === 'StandbyReady');
      assert.equal(ready.status, 'True', ready.message);
      return status.dataAgeSeconds * 1000;
    });
  }

  private servedBy(member: Member, sinceMs: number): Promise<Row> {
    return this.until(`the site answers from ${member.name}`, async () => {
      const row = this.committed.find(({ by, atMs }) => by === member && atMs > sinceMs);
      if (row) return row;
      const { status } = await (await member.anyApi()).get(PROTECTION);
      throw new Error(`${HOST} is at [${(await this.addresses()).join()}]; ${JSON.stringify(status)}`);
    });
  }

  private async missingRows(): Promise<Row[]> {
    const expected = [...this.committed];
    const there = new Set(rowsIn(await this.until('the rows can be read', async () => (await this.ask('rows')).text)));
    return expected.filter(({ number }) => !there.has(number));
  }

  private async until<T>(what: string, probe: () => Promise<T | false | undefined>): Promise<T> {
    return (await eventually(what, this.limitMs, probe, { mostPollMs: LOOK_MS })).value;
  }

  private async addresses(): Promise<string[]> {
    return (await this.names?.resolve(HOST, 'A')) ?? [];
  }

  /** At the address that the name has now. */
  private async ask(script: string) {
    const addresses = await this.addresses();
    const address = addresses[this.number % addresses.length];
    const by = this.federation.all.find(({ agents }) => agents.some((agent) => agent.address === address));
    if (address === undefined || !by) throw new Error(`${HOST} has no address of a cluster`);
    return { text: await askShop(address, `/cgi-bin/${script}`), by };
  }

  /** Does not wait for answers, so a request to a dead address delays no other. */
  private async write(): Promise<void> {
    const { signal } = this.ending;
    const pending = new Set<Promise<unknown>>();
    while (!signal.aborted) {
      const number = ++this.number;
      const commit: Promise<unknown> = this.ask(`commit?${number}`)
        .then(({ by }) => this.committed.push({ number, by, atMs: performance.now() }))
        .catch(() => undefined)
        .finally(() => pending.delete(commit));
      pending.add(commit);
      await sleep(ROW_MS, undefined, { signal }).catch(() => undefined);
    }
    await Promise.all(pending);
  }

  /** All hosts share one kernel, whose cgroups tell where the front end runs. */
  private async watchFrontEnds(): Promise<void> {
    const { signal } = this.ending;
    const read = (pid: string, file: string) => {
      try {
        return readFileSync(`/proc/${pid}/${file}`, 'latin1');
      } catch {
        return '';
      }
    };
    while (!signal.aborted) {
      const pids = readdirSync('/proc').filter((pid) => /^\d/.test(pid) && read(pid, 'cmdline').includes(WEB_ROOT));
      const groups = pids.map((pid) => read(pid, 'cgroup')).join('');
      // The cgroups of a CRI runtime do not name the host, but the layers of a container's root do.
      const roots = pids.map((pid) => /^.* \/ \/ .*/m.exec(read(pid, 'mountinfo'))?.[0]).join('');
      const runsAt = ({ hosts, lab }: Member) =>
        hosts.some((host) => groups.includes(`-${lab.name}/h${host}/`) || roots.includes(`/${lab.name}/h${host}/`));
      if (runsAt(this.home)) this.homeSeenMs = performance.now();
      this.ranTwice ||= this.isExclusive && runsAt(this.home) && runsAt(this.standby);
      await sleep(LOOK_MS, undefined, { signal }).catch(() => undefined);
    }
  }
}
