/**
 * Published ports and the machine's firewall (ADR 76). Connections to them are forwarded to pods, so they never meet
 * the firewall's rules for the machine itself. This service applies those rules to them, and reports the ports that
 * they close.
 *
 * The rules stay in force while the agent is stopped, and while the firewall reloads or cannot be read.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { closedPortsMessage } from '../../api/skein/blocked-ports.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { unlessMissing } from '../../base/expected-errors.js';
import type { IpAddress, IpNetwork } from '../../base/ip-address.js';
import { errorText } from '../../base/log.js';
import { sameJson } from '../../base/same-json.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { closedByDefault, type Policy, type PublishedPort } from './policy.js';
import { PolicyReader } from './reader.js';
import { renderTable, TABLE, TABLE_REMOVAL } from './table.js';

/** `warn` means `ignore`. */
export type FirewallMode = 'enforce' | 'ignore' | 'warn';

/** The time between two readings of the firewall, while a port is published. */
const READ_MS = { whileOn: 5_000, whileOff: 15_000 };

export class HostFirewall {
  private readonly reader: PolicyReader;
  private ports: readonly PublishedPort[] = [];
  private podRanges: readonly IpNetwork[] = [];
  private ownAddress: IpAddress | undefined;
  /** Undefined until the firewall has been read. */
  private known: { readonly inForce: Policy | undefined; readonly latest: Policy | undefined } | undefined;
  private readFailure: string | undefined;
  private readings = 0;
  private lacksTable = false;
  private written: string | undefined;
  private work: Promise<void> = Promise.resolve();
  private isQueued = false;
  private isReadDue = false;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly command: Command; readonly faults?: FaultReporter },
    private readonly isEnforcing: boolean,
    /** Is called when {@link isUnprotected} changes. */
    private readonly onChange: () => void = () => undefined,
  ) {
    this.reader = new PolicyReader(deps.command);
  }

  /** A firewall is on, and the kernel has no table of its rules. The proxy then opens no port to other machines. */
  get isUnprotected(): boolean {
    return this.lacksTable;
  }

  /**
   * Protects `ports` before the proxy opens them, beside those that it has not closed yet. A failure is reported, not
   * thrown. `isFull` writes the table even if nothing has changed, because others may have removed it.
   */
  async prepare(ports: readonly PublishedPort[], podRanges: readonly IpNetwork[], isFull: boolean): Promise<void> {
    if (!this.isEnforcing) return;
    if (!isFull && sameJson([ports, podRanges], [this.ports, this.podRanges])) return;
    this.ports = [...new Map([...this.ports, ...ports].map((port) => [JSON.stringify(port), port])).values()];
    this.podRanges = podRanges;
    if (isFull) this.written = undefined;
    await this.enqueue(this.known === undefined);
  }

  /** Says that the proxy's rules now publish exactly these ports. */
  settle(ports: readonly PublishedPort[], ownAddress?: IpAddress): void {
    this.ownAddress = ownAddress;
    if (this.written !== undefined && sameJson(ports, this.ports)) return;
    this.ports = ports;
    void this.enqueue(false);
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.work;
    this.cancel?.();
  }

  async cleanup(): Promise<void> {
    await this.deps.command.run('nft', ['-f', '-'], { input: TABLE_REMOVAL }).catch(unlessMissing);
    this.written = TABLE_REMOVAL;
  }

  /** Passes run one at a time, and the calls that wait for one share the next. */
  private enqueue(reads: boolean): Promise<void> {
    this.isReadDue ||= reads;
    if (this.isQueued) return this.work;
    this.isQueued = true;
    return (this.work = this.work.then(() => this.pass()));
  }

  private async pass(): Promise<void> {
    const { isReadDue } = this;
    this.isQueued = this.isReadDue = false;
    if (this.ports.length === 0) this.known = this.readFailure = undefined;
    else if (isReadDue) await this.read();
    const failure = await this.enforce().then(() => this.readFailure, errorText);
    this.deps.faults?.set('FirewallUnenforced', failure);
    const isOn = failure !== undefined && this.known?.inForce !== undefined;
    const lacksTable = isOn && !(await this.hasTable().catch(() => !this.lacksTable));
    if (lacksTable !== this.lacksTable) this.onChange();
    this.lacksTable = lacksTable;
    const policy = failure === undefined ? this.known?.inForce : undefined;
    const closed = policy ? closedByDefault(policy, this.ports, this.ownAddress) : [];
    const message = policy && closed.length > 0 ? closedPortsMessage(policy.firewall, closed) : undefined;
    this.deps.faults?.set('FirewallClosesPorts', message);
  }

  private async read(): Promise<void> {
    this.readings++;
    try {
      const latest = await this.reader.read();
      // In the middle of a reload, a firewall seems to be off or to have fewer rules. So a change must be seen twice.
      const isSettled = !this.known?.inForce || sameJson(latest, this.known.latest);
      this.known = { latest, inForce: isSettled ? latest : this.known?.inForce };
      this.readFailure = undefined;
    } catch (error) {
      this.readFailure = errorText(error);
    }
    this.cancel?.();
    this.cancel = this.deps.clock.timer(
      this.known && !this.known.inForce ? READ_MS.whileOff : READ_MS.whileOn,
      () => void this.enqueue(true),
    );
  }

  private async hasTable(): Promise<boolean> {
    return (
      (await this.deps.command.run('nft', ['list', 'table', ...TABLE.split(' ')]).catch(unlessMissing))?.code === 0
    );
  }

  private async enforce(): Promise<void> {
    // The table of the agent's last run outlasts a first reading that fails or falls into a reload.
    if (this.readings === 1 && !this.known?.inForce && (await this.hasTable())) return;
    // A firewall that has never been read admits nobody.
    const rules = this.isEnforcing && (this.known ? this.known.inForce?.rules : []);
    const input = rules && this.ports.length > 0 ? renderTable(rules, this.ports, this.podRanges) : TABLE_REMOVAL;
    if (input === this.written) return;
    // Without a firewall, a machine needs no nftables.
    if (input === TABLE_REMOVAL) return this.cleanup();
    await runOrThrow(this.deps.command, 'nft', ['-f', '-'], { input });
    this.written = input;
  }
}
