/**
 * The DRA drivers on this machine, and the health that they report. A driver may have two instances during its own
 * rolling update: the newest is used. When a driver has been away for a while its ResourceSlices are deleted, so that
 * no pod is sent here for its devices.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { RESOURCESLICES } from '../../api/resource.js';
import { isNotFound } from '../../api/errors.js';
import { dns1123Subdomain } from '../../api/names.js';
import type { Client } from '../../client/client.js';
import type { ClaimedDevice, HeldClaim, Ledger, PreparedDevice } from './ledger.js';
import type { PluginHandler, PluginInfo } from './plugin-registry.js';
import { DRA_VERSIONS, draMethods, METHODS } from './protocol.js';
import { call, RpcError, stream, UNIMPLEMENTED } from './rpc.js';

const CALL_MS = 45_000;
/** Long enough for a driver's pod to restart. */
const AWAY_MS = 30_000;
const PROBE_MS = 5_000;
const HEALTH_SECONDS = 30;
const MAX_HEALTH_REPORTS = 16_384;
const MAX_MESSAGE = 1_024;

export interface Health {
  readonly health: 'Healthy' | 'Unhealthy' | 'Unknown';
  readonly message?: string;
}

interface Deps {
  readonly client: Pick<Client, 'list' | 'delete'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly ledger: Ledger;
  readonly nodeName: string;
  readonly onChange: () => void;
}

interface Instance {
  readonly name: string;
  readonly endpoint: string;
  readonly methods: ReturnType<typeof draMethods>;
  readonly abort: AbortController;
  readonly reports: Map<string, Health & { readonly untilMs: number }>;
  /** Whether the driver's socket responds; a killed driver leaves the file behind. */
  answers: boolean;
}

interface Report {
  readonly device: { readonly pool: string; readonly device: string } | null;
  readonly health: number;
  readonly timeoutSeconds: number;
  readonly message: string;
}

const UNAVAILABLE = 14;

export class DraDrivers implements PluginHandler {
  /** Newest first. */
  private instances: readonly Instance[] = [];
  private readonly awaySinceMs = new Map<string, number>();
  private readonly watches = new Set<Promise<void>>();

  constructor(private readonly deps: Deps) {}

  async register({ name, endpoint, versions }: PluginInfo): Promise<void> {
    const { ledger, log } = this.deps;
    if (dns1123Subdomain(name.toLowerCase()).length > 0) throw new Error(`the driver name "${name}" is invalid`);
    const version = DRA_VERSIONS.find((one) => versions.includes(`${one}.DRAPlugin`));
    if (!version) throw new Error(`the driver supports none of v1.DRAPlugin and v1beta1.DRAPlugin`);
    if (!ledger.drivers.includes(name)) ledger.drivers = [...ledger.drivers, name];
    await ledger.save();
    this.unregister({ name, endpoint });
    const abort = new AbortController();
    const instance = { name, endpoint, methods: draMethods(version), abort, reports: new Map(), answers: true };
    this.instances = [instance, ...this.instances];
    const watch = this.watch(instance).finally(() => this.watches.delete(watch));
    this.watches.add(watch);
    log.info('a DRA driver registered', { driver: name, endpoint });
    this.deps.onChange();
  }

  isRegistered({ name, endpoint }: PluginInfo): boolean {
    return this.instances.some((one) => one.name === name && one.endpoint === endpoint);
  }

  unregister({ name, endpoint }: Pick<PluginInfo, 'name' | 'endpoint'>): void {
    const gone = this.instances.find((one) => one.name === name && one.endpoint === endpoint);
    gone?.abort.abort();
    this.instances = this.instances.filter((one) => one !== gone);
  }

  async stop(): Promise<void> {
    for (const { abort } of this.instances) abort.abort();
    await Promise.all(this.watches);
  }

  has(driver: string): boolean {
    return this.instanceOf(driver) !== undefined;
  }

  async prepare(driver: string, claim: HeldClaim): Promise<PreparedDevice[]> {
    const { devices } = await this.ask<{ devices: Omit<PreparedDevice, 'driver'>[] }>(driver, 'prepare', claim);
    return devices.map((device) => ({ ...device, driver }));
  }

  async unprepare(driver: string, claim: HeldClaim): Promise<void> {
    await this.ask(driver, 'unprepare', claim);
  }

  healthOf({ driver, pool, device }: ClaimedDevice): Health {
    const report = this.instanceOf(driver)?.reports.get(`${pool}/${device}`);
    if (!report || report.untilMs < this.deps.clock.monotonicMs()) return { health: 'Unknown' };
    return { health: report.health, ...(report.message ? { message: report.message } : {}) };
  }

  /** Deletes the slices of drivers that have been away for long enough. Throws what the API answers. */
  async sweep(): Promise<void> {
    const { client, clock, ledger, log, nodeName } = this.deps;
    for (const driver of ledger.drivers) {
      const isAway = () => !this.instanceOf(driver)?.answers;
      if (!isAway()) this.awaySinceMs.delete(driver);
      else if (!this.awaySinceMs.has(driver)) this.awaySinceMs.set(driver, clock.monotonicMs());
      if (clock.monotonicMs() - (this.awaySinceMs.get(driver) ?? Infinity) < AWAY_MS) continue;
      const fieldSelector = `spec.nodeName=${nodeName},spec.driver=${driver}`;
      const { items } = await client.list(RESOURCESLICES, { fieldSelector });
      for (const { metadata } of items) {
        if (!isAway()) break;
        await client.delete(RESOURCESLICES, '', metadata.name).catch((error: unknown) => {
          if (!isNotFound(error)) throw error;
        });
      }
      if (items.length > 0) log.info('deleted the ResourceSlices of a DRA driver that is gone', { driver });
      this.awaySinceMs.delete(driver);
      if (!this.instanceOf(driver)) ledger.drivers = ledger.drivers.filter((name) => name !== driver);
      await ledger.save();
    }
  }

  private instanceOf(driver: string): Instance | undefined {
    const all = this.instances.filter(({ name }) => name === driver);
    return all.find(({ answers }) => answers) ?? all[0];
  }

  private async ask<T>(driver: string, what: 'prepare' | 'unprepare', { namespace, uid, name }: HeldClaim): Promise<T> {
    const instance = this.instanceOf(driver);
    if (!instance) throw new Error(`DRA driver ${driver} is not registered`);
    const { claims } = await call<{ claims: Record<string, T & { error: string }> }>(
      instance.endpoint,
      instance.methods[what],
      { claims: [{ namespace, uid, name }] },
      { clock: this.deps.clock, timeoutMs: CALL_MS, signal: instance.abort.signal },
    );
    const answer = claims[uid];
    if (!answer) throw new Error(`DRA driver ${driver} skipped the claim`);
    if (answer.error !== '') throw new Error(`DRA driver ${driver} failed: ${answer.error.slice(0, MAX_MESSAGE)}`);
    return answer;
  }

  /** Follows the health service. A driver without one answers `Unimplemented`, which still shows that it is alive. */
  private async watch(instance: Instance): Promise<void> {
    const { clock, log, onChange } = this.deps;
    const { signal } = instance.abort;
    while (!signal.aborted) {
      // A dead socket refuses at once; a driver with nothing to report just keeps the stream open.
      const cancel = clock.timer(PROBE_MS, () => (instance.answers = true));
      try {
        for await (const { devices } of stream<{ devices: Report[] }>(instance.endpoint, METHODS.watchHealth, signal)) {
          instance.answers = true;
          for (const report of devices) this.note(instance, report);
          onChange();
        }
      } catch (error) {
        const status = error instanceof RpcError ? error.status : undefined;
        instance.answers = status !== UNAVAILABLE;
        if (status !== UNIMPLEMENTED) log.debug('no device health', { driver: instance.name, error: errorText(error) });
      }
      cancel();
      instance.reports.clear();
      await clock.sleep(PROBE_MS, signal).catch(() => undefined);
    }
  }

  private note({ reports }: Instance, { device, health, timeoutSeconds, message }: Report): void {
    const key = `${device?.pool}/${device?.device}`;
    if (reports.size >= MAX_HEALTH_REPORTS && !reports.has(key)) return;
    reports.set(key, {
      health: health === 1 ? 'Healthy' : health === 2 ? 'Unhealthy' : 'Unknown',
      message: Buffer.byteLength(message) > MAX_MESSAGE ? `${message.slice(0, MAX_MESSAGE / 4)}...` : message,
      untilMs: this.deps.clock.monotonicMs() + (timeoutSeconds > 0 ? timeoutSeconds : HEALTH_SECONDS) * 1000,
    });
  }
}
