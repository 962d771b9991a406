/**
 * A random history of faults and administrators' commands around an exclusive namespace. It must never run in both
 * clusters, must settle in one when the faults end, and must keep every row. Only `skein move --force` excuses an overlap,
 * and only until the faults have ended and the clusters have settled.
 */
import assert from 'node:assert/strict';
import { ApiError } from '../../../src/api/errors.js';
import {
  conditionOf,
  isServing,
  PROTECTIONS,
  STANDBY_FOR,
  STANDBY_READY,
} from '../../../src/api/federation/protection.js';
import { NAMESPACES } from '../../../src/api/resource.js';
import { seededRandom, uuid, type Random } from '../../../src/base/random.js';
import { planFor } from '../../../src/cli/commands/move.js';
import { endProtection } from '../../../src/cli/commands/unprotect.js';
import { WITNESS } from '../../simulator/sim-federation.js';
import type { Faults, Stage, StageSite } from './stage.js';
import { EXCLUSIVE, SHOP } from './world.js';

/** Longer than a standby needs to take over. */
const TAKEOVER_MS = 45_000;

export class History {
  private readonly random: Random;
  private readonly steps: string[] = [];
  private wasForced = false;

  constructor(
    private readonly stage: Stage,
    private readonly seed: number,
  ) {
    this.random = seededRandom(seed);
  }

  async run(rounds: number): Promise<void> {
    const { stage, random } = this;
    if (!stage.sites[0].protection()) await this.protect(stage.sites[0]);
    await this.settle();
    for (let round = 0; round < rounds; round++) {
      const kind = random.int(10);
      if (kind === 0) await this.unprotectWhileStandbyIsDown();
      else if (kind === 1) await this.unprotectDuringFaults();
      else await this.trouble();
    }
    const home = await this.settle();
    home.assertHasAllObjects();
    const surviving = new Set(stage.sites.flatMap(({ volume }) => [...volume.rows, ...volume.kept.flat()]));
    const lost = stage.written.filter((row) => !surviving.has(row));
    assert.deepEqual(lost, [], this.report('each row is in the volume or in a snapshot'));
  }

  private async trouble(withCommands = true): Promise<void> {
    const { stage, random } = this;
    for (let left = 1 + random.int(3); left > 0; left--) {
      const [a, b] = stage.sites;
      const home = b.isRunning() ? b : a;
      const site = this.pick([home, home, this.otherThan(home)]);
      const isCommand = withCommands && random.int(4) === 0;
      const choices = isCommand ? this.commandsAt(this.pick(stage.sites)) : this.faultsAt(site);
      const [name, act] = this.pick(Object.entries(choices));
      this.note(isCommand ? name : `${site.name}: ${name}`);
      await act();
      await stage.clock.run(random.int(4_000));
    }
    // Mostly around the deadlines of the lease.
    await stage.clock.run(12_000 + random.int(30_000));
    // A command in the middle of an outage, when an administrator is tempted most.
    if (withCommands && random.int(4) === 0) {
      const [name, act] = this.pick(Object.entries(this.commandsAt(this.pick(stage.sites))));
      this.note(name);
      await act();
      await stage.clock.run(random.int(35_000));
    }
    await this.repair();
    await stage.clock.run(random.int(20_000));
    if (this.wasForced) await this.settle();
    this.assertNeverTwice();
  }

  private faultsAt(site: StageSite): Faults {
    const { stage, random } = this;
    const { internet } = stage;
    const other = this.otherThan(site);
    return {
      ...site.faults(random),
      'it is cut off': () => internet.isolate(site.name),
      'the clusters are cut apart': () => internet.cut(site.name, other.name, random.int(2) === 0),
      'the witness is out of reach': () => internet.cut(WITNESS, site.name, random.int(2) === 0),
      'the witness dies': () => stage.killWitness(),
      'it loses power': () => site.powerOff(),
    };
  }

  private commandsAt(site: StageSite): Faults {
    const other = this.otherThan(site);
    const { name } = site;
    return {
      [`${name}: move --to`]: () => this.move(site, { to: other.name }),
      [`${name}: move --to --force`]: () => this.move(site, { to: other.name, force: true }),
      [`${name}: move --here`]: () => this.move(site, {}),
      [`${name}: move --here --force`]: async () =>
        (this.wasForced = (await this.move(site, { force: true })) || this.wasForced),
      [`${name}: move --abort`]: () => this.move(site, { abort: true }),
      [`${name}: link unshare`]: () => this.stage.internet.grants.set(`${name}>${other.name}`, []),
    };
  }

  /** The standby is believed gone for good, but returns. It can learn of the end from the home or from the third site. */
  private async unprotectWhileStandbyIsDown(): Promise<void> {
    const { stage, random } = this;
    const home = await this.settle();
    const standby = this.otherThan(home);
    await standby.powerOff();
    const isWitnessDown = random.int(3) > 0;
    if (isWitnessDown) stage.killWitness();
    await stage.clock.run(random.int(25_000));
    this.note(`${home.name}: unprotect --force while the standby ${isWitnessDown ? 'and the witness are' : 'is'} down`);
    await this.unprotect(home, true);
    await stage.clock.run(random.int(10_000));
    if (random.int(2) === 0) await home.powerOff();
    await this.repair();
    const unreachable = this.pick([standby.name, standby.name, WITNESS]);
    this.note(`${home.name} does not reach ${unreachable}`);
    stage.internet.cut(home.name, unreachable);
    await stage.clock.run(TAKEOVER_MS);
    this.assertNeverTwice();
    assert.ok(home.isRunning(), this.report('the home runs without its protection'));
    await this.repair();
    await this.unprotect(standby, true);
    await this.protect(home);
  }

  /** Either the home ends the protection in agreement, or the standby drops its copy by force and gets a new one. */
  private async unprotectDuringFaults(): Promise<void> {
    const home = await this.settle();
    const site = this.pick(this.stage.sites);
    this.note(`${site.name}: unprotect${site === home ? '' : ' --force'}`);
    const isOriginal = site.protection()?.spec.copyOf === undefined;
    await this.unprotect(site, site !== home);
    await this.trouble(false);
    if (site !== home) {
      // Only the original is offered again.
      if (!isOriginal) return;
      await this.unprotect(home, false);
      return this.protect(home);
    }
    const { sites } = this.stage;
    // A standby that took over before it heard of the end keeps its protection, and the former home follows.
    const isLeft = () => sites.some((one) => one.protection()?.metadata.deletionTimestamp !== undefined);
    await this.until('the protection ends', () => !isLeft() && sites.some((one) => one.isRunning()));
    const survivor = sites.find((one) => one.isRunning()) ?? home;
    await this.unprotect(survivor, true);
    // If it has followed already, it keeps its copy until its administrator does what its status says.
    const other = this.otherThan(survivor);
    await this.until('the standby hears of the end', () => {
      const left = other.protection();
      return !left || conditionOf(left, STANDBY_READY)?.message?.includes('--force" here') === true;
    });
    await this.unprotect(other, true);
    await this.protect(survivor);
  }

  /** Resolves with whether the request was stored. The command may refuse, or find no peer or no sequencer. */
  private async move(site: StageSite, flags: Parameters<typeof planFor>[1]): Promise<boolean> {
    const protection = site.protection();
    const epoch = protection?.status?.epoch;
    if (!protection || epoch === undefined) return false;
    let request: ReturnType<typeof planFor>['request'];
    try {
      ({ request } = planFor(protection, flags));
    } catch (error) {
      this.note(`refused: ${(error as Error).message.split('\n')[0]}`);
      return false;
    }
    const move = request && { force: null, ...request, id: uuid(this.random), epoch };
    const written = site.write((client) => client.patch(PROTECTIONS, '', SHOP, 'merge', { spec: { move } }));
    // A write without an answer may still take effect.
    return written.then(
      () => true,
      (error: unknown) => !(error instanceof ApiError && error.code === 503),
    );
  }

  private async unprotect(site: StageSite, force: boolean): Promise<void> {
    // An agent can still hang from the last round, so the administrator tries again for a minute.
    for (let left = 60; ; left--) {
      const protection = site.protection();
      try {
        if (protection) await site.write((client) => endProtection(client, protection, force));
        return;
      } catch (error) {
        if (left === 0 || !(error instanceof ApiError && error.code === 503)) throw error;
      }
      await this.stage.clock.run(1_000);
    }
  }

  private async protect(home: StageSite): Promise<void> {
    const { stage } = this;
    const standby = this.otherThan(home);
    await this.until('no protection is left', () => stage.sites.every((site) => !site.protection()));
    this.note(`${home.name}: protect`);
    if (this.steps.length > 1) await this.offerNamespace(standby);
    const { group, version, kind } = PROTECTIONS;
    const spec = { peer: standby.name, ...EXCLUSIVE };
    const protection = { apiVersion: `${group}/${version}`, kind, metadata: { name: SHOP }, spec };
    await home.write((client) => client.create(PROTECTIONS, protection));
    await this.settle();
  }

  /** A cluster that had the namespace first becomes its standby anew only when its administrator says so. */
  private async offerNamespace(standby: StageSite): Promise<void> {
    const patch = { metadata: { annotations: { [STANDBY_FOR]: this.otherThan(standby).name } } };
    await standby.write((client) => client.patch(NAMESPACES, '', SHOP, 'merge', patch));
  }

  private async repair(): Promise<void> {
    const { stage } = this;
    this.note('all is repaired');
    stage.internet.heal();
    stage.internet.grants.clear();
    stage.startThirdSite();
    for (const site of stage.sites) await site.powerOn();
  }

  /** Resolves with the home, once it has had a ready standby for longer than a status can be outdated. */
  private async settle(): Promise<StageSite> {
    const { stage } = this;
    const find = () => stage.sites.find((site) => this.isSettledAt(site));
    let sinceMs = stage.clock.monotonicMs();
    await this.until('it settles', () => {
      if (!find()) sinceMs = stage.clock.monotonicMs();
      return stage.clock.monotonicMs() - sinceMs >= 6_000;
    });
    if (this.wasForced) stage.twiceAtMs = undefined;
    this.wasForced = false;
    this.assertNeverTwice();
    return find() as StageSite;
  }

  private isSettledAt(home: StageSite): boolean {
    const standby = this.otherThan(home);
    const [own, other] = [home.protection(), standby.protection()];
    if (!own || !other || !isServing(own) || other.status?.phase !== 'Dormant') return false;
    const isReady = [own, other].every((one) => conditionOf(one, STANDBY_READY)?.status === 'True');
    const isMoving = [own, other].some(
      ({ spec, status }) =>
        spec.move !== undefined && spec.move.epoch === status?.epoch && spec.move.id !== status.observedMove,
    );
    return isReady && !isMoving && own.status?.epoch === other.status.epoch && home.isRunning() && !standby.isRunning();
  }

  private async until(what: string, holds: () => boolean): Promise<void> {
    const { clock, sites } = this.stage;
    for (const beganMs = clock.monotonicMs(); !holds(); await clock.run(500)) {
      if (clock.monotonicMs() - beganMs < 240_000) continue;
      const states = sites.map((site) => JSON.stringify([site.name, site.isRunning(), site.protection()?.status]));
      assert.fail(this.report(`not within 240 s: ${what}\n${states.join('\n')}`));
    }
  }

  private assertNeverTwice(): void {
    const { twiceAtMs } = this.stage;
    if (twiceAtMs !== undefined)
      assert.fail(this.report(`it ran in both clusters at ${(twiceAtMs / 1000).toFixed(1)} s`));
  }

  private otherThan(site: StageSite): StageSite {
    const [a, b] = this.stage.sites;
    return site === a ? b : a;
  }

  private pick<T>(list: readonly T[]): T {
    return list[this.random.int(list.length)] as T;
  }

  private note(what: string): void {
    this.steps.push(`${(this.stage.clock.monotonicMs() / 1000).toFixed(1)} ${what}`);
  }

  private report(what: string): string {
    return [`seed ${this.seed}: ${what}`, ...this.steps].join('\n');
  }
}
