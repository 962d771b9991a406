/**
 * Makes HAProxy serve a routing table: at run time where it can, otherwise by a reload, and without the objects that
 * are rejected.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { atOnce, paced } from '../../base/steps.js';
import type { Services } from './backends.js';
import { render, type Configuration, type ProxyState } from './configuration.js';
import type { Haproxy } from './haproxy.js';
import { ownersOf, Rejections, without } from './rejections.js';
import type { Problem, RoutingTable } from './routes.js';
import { HaproxyError, needsReload } from './runtime-api.js';
import type { ProxySettings } from './settings.js';

export interface ApplierDeps {
  readonly haproxy: Pick<Haproxy, 'hasLua' | 'check' | 'load' | 'update'>;
  readonly services: Services;
  readonly log: Logger;
  /** With a clock, rendering yields to the event loop. */
  readonly clock?: Clock;
}

export class Applier {
  private readonly rejections = new Rejections();
  private running: ProxyState | undefined;

  constructor(
    private readonly deps: ApplierDeps,
    private readonly settings: ProxySettings,
  ) {}

  /** Call this after HAProxy was stopped. */
  reset(): void {
    this.running = undefined;
  }

  /** Returns what was left out. Throws if HAProxy fails for a reason that no object is to blame for. */
  async apply(table: RoutingTable): Promise<Problem[]> {
    const { haproxy } = this.deps;
    this.rejections.forgetChanged(table);
    // Ends, because each round removes more of at least one object.
    for (;;) {
      const remainder = this.rejections.remainder(table);
      const wanted = await this.render(remainder);
      if (wanted.rejected.size > 0) {
        this.rejections.add(table, wanted.rejected);
        continue;
      }
      if (await this.updated(wanted)) break;
      const checked = await haproxy.check(wanted);
      if (!checked.ok) {
        this.rejections.add(
          table,
          checked.owners.size > 0 ? checked.owners : await this.bisect(remainder, checked.reason),
        );
        continue;
      }
      this.running = undefined;
      await haproxy.load();
      const { base, sections, maps, certificates } = wanted;
      this.running = { base, sections, maps, certificates };
      break;
    }
    return this.rejections.problems();
  }

  private async render(table: RoutingTable): Promise<Configuration> {
    const { haproxy, services, clock } = this.deps;
    const steps = render(table, services, this.running, { ...this.settings, hasLua: await haproxy.hasLua() });
    return clock ? paced(clock, steps) : atOnce(steps);
  }

  private async updated(wanted: Configuration): Promise<boolean> {
    const { running } = this;
    if (!running || needsReload(running, wanted)) return false;
    this.running = undefined;
    try {
      this.running = await this.deps.haproxy.update(running, wanted);
      return true;
    } catch (error) {
      this.deps.log.warn('could not update HAProxy at run time, reloading it', { error: errorText(error) });
      return false;
    }
  }

  /** For errors without a location: finds the oldest object that HAProxy rejects together with all older ones. */
  private async bisect(table: RoutingTable, reasonForAll: string): Promise<ReadonlyMap<string, string>> {
    const owners = ownersOf(table);
    const checkOldest = async (count: number) => {
      const omitted = new Set(owners.slice(count));
      return this.deps.haproxy.check(await this.render(without(table, (owner) => (omitted.has(owner) ? Infinity : 0))));
    };
    if (!(await checkOldest(0)).ok) throw new HaproxyError(reasonForAll);
    let [accepted, rejected, reason] = [0, owners.length, reasonForAll];
    while (rejected - accepted > 1) {
      const middle = (accepted + rejected) >> 1;
      const checked = await checkOldest(middle);
      if (checked.ok) accepted = middle;
      else [rejected, reason] = [middle, checked.reason];
    }
    const culprit = owners[accepted];
    // The first failure may have been a passing one, such as a timeout on a busy machine.
    if (culprit === undefined || (await checkOldest(rejected)).ok) throw new HaproxyError(reasonForAll);
    return new Map([[culprit, reason]]);
  }
}
