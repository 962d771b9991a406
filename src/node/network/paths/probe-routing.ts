/** Carries out plan-probe-routes.ts. */
import type { FaultReporter } from '../../../api/problems/node-faults.js';
import type { IpNetwork } from '../../../base/ip-address.js';
import { errorText, type Logger } from '../../../base/log.js';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { parseRoutes } from '../kernel.js';
import { ROUTE_PROTOCOL, type NetworkSettings } from '../model.js';
import { isRefusal } from '../wireguard/device.js';
import { planProbeRoutes, planProbeRules, type ObservedRule, type ProbedPeers } from './plan-probe-routes.js';

export class ProbeRouting {
  /** The kernel has taken the rules. */
  isUsable = false;
  private hasWarned = false;

  constructor(
    private readonly deps: { readonly command: Command; readonly log: Logger; readonly faults?: FaultReporter },
    private readonly settings: NetworkSettings,
  ) {}

  async ensureRules(podCIDR: IpNetwork): Promise<void> {
    const { command, log, faults } = this.deps;
    try {
      const rules = JSON.parse(await runOrThrow(command, 'ip', ['-j', '-4', 'rule', 'show'])) as ObservedRule[];
      const lines = planProbeRules(podCIDR, rules);
      if (lines.length > 0) await runOrThrow(command, 'ip', ['-batch', '-'], { input: `${lines.join('\n')}\n` });
      this.isUsable = true;
      faults?.set('PathsUnprobed', undefined);
    } catch (error) {
      // Once the routing has worked, a failure is transient and no reason to give up encryption.
      if (this.isUsable || !isRefusal(error)) throw error;
      if (!this.hasWarned) log.warn('paths to other nodes cannot be probed or encrypted', { reason: errorText(error) });
      this.hasWarned = true;
      faults?.set('PathsUnprobed', errorText(error));
    }
  }

  async ensureRoutes(peers: ProbedPeers): Promise<void> {
    const { command } = this.deps;
    const args = ['-j', '-4', 'route', 'show', 'table', 'all', 'proto', String(ROUTE_PROTOCOL)];
    const lines = planProbeRoutes(this.settings, peers, parseRoutes(await runOrThrow(command, 'ip', args)));
    // A line that is refused leaves that probe unanswered, which is the right result.
    if (lines.length > 0) await command.run('ip', ['-force', '-batch', '-'], { input: `${lines.join('\n')}\n` });
  }
}
