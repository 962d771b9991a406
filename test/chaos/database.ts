/**
 * A database on a volume with copies, where a client commits numbered rows all the time. What it must keep: what was committed is there unless its
 * machine was lost, then all but what the claim said before are; and two machines never run on the volume at once, which the kernel tells.
 */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { JOURNAL_ANNOTATION } from '../../src/api/storage/journal.js';
import type { Cluster } from '../e2e/harness/cluster.js';
import { run } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';
import { canRun, isFreezing } from '../support/frozen.js';
import type { Engine, Place } from './engine.js';
import { postgres } from './postgres.js';
import { rowsFile } from './rows-file.js';

const ROWS_PER_SECOND = 5;
const SAMPLE_MS = 500;
/** So much later than it happened a claim may say how far behind its copies are, in milliseconds. */
const TOLD_MS = 5_000;

export const ENGINES: Readonly<Record<string, Engine>> = { file: rowsFile, postgres };

/** The engine on a volume that has a journal, and accepts no loss. */
export const withJournal = (engine: Engine): Engine => ({
  ...engine,
  hasJournal: true,
  manifest: async () =>
    (await engine.manifest()).replace(
      /volumes\.skein\.dev\/max-loss-seconds: ['"]60['"]/,
      `${JOURNAL_ANNOTATION}: fast`,
    ),
});

interface Row {
  readonly number: number;
  readonly atMs: number;
}

export class Database {
  /** Promises that were broken, in words. */
  readonly broken: string[] = [];
  private committed: Row[] = [];
  private number = 0;
  /** The rows that were acknowledged, and those of them that have gone, whether that was allowed or not. */
  readonly rows = { acknowledged: 0, missing: 0 };
  private port = 0;
  /** The host that is asked: the next one when it does not answer. */
  private host = 0;
  private volume = '';

  constructor(
    private readonly cluster: Cluster,
    private readonly engine: Engine,
  ) {}

  /** Why there is none on this machine. */
  static reason(engine: Engine): string | undefined {
    const hasVolumes = existsSync('/dev/loop-control') && existsSync('/sbin/mkfs.btrfs');
    return hasVolumes ? engine.missing?.() : 'needs btrfs-progs and loop devices';
  }

  async open(limitMs: number): Promise<void> {
    const { cluster, engine } = this;
    await engine.prepare?.(cluster);
    const api = await cluster.api(1);
    await api.applyYaml(await engine.manifest());
    const service = await api.get(`/api/v1/namespaces/default/services/${engine.statefulSet}`);
    this.port = service.spec.ports[0].nodePort;
    await eventually('the database answers', limitMs, async () => {
      await this.ask((place) => engine.open?.(place) ?? Promise.resolve());
      return this.commit();
    });
    this.volume = (await api.get(this.claim)).spec.volumeName;
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.write(signal), this.watchWriters(signal)]);
  }

  /** Resolves when rows are committed again. */
  async settled(limitMs: number): Promise<void> {
    const { number } = this;
    await eventually('the database takes rows again', limitMs, () =>
      Promise.resolve(this.committed.some((row) => row.number > number)),
    );
  }

  /** How far behind the copies may be, in milliseconds, as the claim says it; without an end while there is none that follows. */
  async behindMs(): Promise<number> {
    const api = await this.cluster.api(1);
    const { status } = await api.get(this.claim);
    const conditions = (status?.conditions ?? []) as readonly { type: string; message: string }[];
    const told = conditions.find(({ type }) => type === 'skein.dev/Copied')?.message ?? '';
    const seconds = /at most (\d+) s behind/.exec(told)?.[1];
    return seconds === undefined ? Infinity : Number(seconds) * 1000 + TOLD_MS;
  }

  /** @param lostMachine a machine was out of reach: rows of the last `behindMs` before may be missing. */
  async judge(sinceMs: number, lostMachine: boolean, behindMs: number): Promise<void> {
    const expected = this.committed.filter(
      ({ atMs }) => !lostMachine || this.engine.hasJournal || atMs < sinceMs - behindMs,
    );
    const asked = new Set(this.committed);
    const { value: rows } = await eventually('the rows can be read', 30_000, () =>
      this.ask((place) => this.engine.rows(place)),
    );
    const there = new Set(rows);
    const missing = expected.filter(({ number }) => !there.has(number));
    if (missing.length > 0) {
      const [first] = missing;
      this.broken.push(`database: ${missing.length} committed rows are missing, the first is ${first?.number}`);
    }
    // What may be missing is not expected for ever.
    const kept = this.committed.filter((row) => there.has(row.number) || !asked.has(row));
    this.rows.missing += this.committed.length - kept.length;
    this.committed = kept;
  }

  private async write(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.commit().catch(() => false);
      await sleep(1000 / ROWS_PER_SECOND, undefined, { signal }).catch(() => undefined);
    }
  }

  private async commit(): Promise<boolean> {
    const number = ++this.number;
    const done = await this.ask((place) => this.engine.commit(place, number));
    if (done) this.committed.push({ number, atMs: performance.now() });
    if (done) this.rows.acknowledged++;
    return done;
  }

  /** All hosts are of one kernel: processes that have the volume and are not frozen, by the device that they have it from. */
  private async watchWriters(signal: AbortSignal): Promise<void> {
    // The host has the mount of a journal too, so only a container's counts.
    const script = 'grep -Hs -e "/volumes/$0[/ ].* - btrfs " -e " /data .* - fuse.skein .*/$0 " /proc/[0-9]*/mountinfo';
    while (!signal.aborted) {
      const { stdout } = await run('sh', ['-c', script, this.volume]);
      const users = [...stdout.matchAll(/^\/proc\/(\d+)\/.* - (btrfs|fuse\.skein) (\S+)/gm)];
      const runs = ([, pid, type]: RegExpExecArray) =>
        canRun(Number(pid)) && (type === 'btrfs' || !isFreezing(Number(pid)));
      const devices = [...new Set(users.filter(runs).map(([, , , device]) => device))];
      if (devices.length > 1) this.broken.push(`database: two machines had the volume at once (${devices.join(', ')})`);
      await sleep(SAMPLE_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  private get claim(): string {
    return `/api/v1/namespaces/default/persistentvolumeclaims/data-${this.engine.statefulSet}-0`;
  }

  private async ask<T>(question: (place: Place) => Promise<T>): Promise<T> {
    const { agents } = this.cluster;
    const address = agents[this.host % agents.length]?.address ?? '';
    try {
      return await question({ address, port: this.port });
    } catch (error) {
      this.host++;
      throw error;
    }
  }
}
