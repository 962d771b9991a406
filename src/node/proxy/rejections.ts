/**
 * Keeps the objects whose rules iptables or the kernel refuses (SCTP without its module, say) out of the transaction,
 * which would otherwise fail as a whole. They are found by writing rules into a chain that no packet reaches: `--test`
 * does not ask the kernel.
 */
import { isDeepStrictEqual } from 'node:util';
import type { CommandResult } from '../../platform/host/command.js';
import { complaintOf, findRejected } from '../../platform/host/rejected-input.js';
import { serviceKeyOfPort, type Owner, type ProxyState } from './model.js';
import type { RenderOptions } from './render.js';
import { END_OF_TRIAL, trialTransaction } from './transactions.js';

type Parts = {
  -readonly [Field in 'services' | 'hostPorts' | 'healthChecks']: NonNullable<ProxyState[Field]>[number][];
};

const empty = (): Parts => ({ services: [], hostPorts: [], healthChecks: [] });

function byOwner({ services, hostPorts, healthChecks = [] }: ProxyState): Map<Owner, Parts> {
  const owners = new Map<Owner, Parts>();
  const of = (owner: Owner) => owners.get(owner) ?? (owners.set(owner, empty()).get(owner) as Parts);
  for (const port of services) of(`Service ${serviceKeyOfPort(port)}`).services.push(port);
  for (const check of healthChecks) of(`Service ${check.service}`).healthChecks.push(check);
  for (const port of hostPorts) of(`Pod ${port.pod}`).hostPorts.push(port);
  return owners;
}

export class Rejections {
  private readonly rejected = new Map<Owner, { readonly parts: Parts; readonly complaint: string }>();

  constructor(private readonly restore: (text: string) => Promise<CommandResult>) {}

  get complaints(): ReadonlyMap<Owner, string> {
    return new Map([...this.rejected].map(([owner, { complaint }]) => [owner, complaint]));
  }

  without(state: ProxyState): ProxyState {
    const { rejected } = this;
    if (rejected.size === 0) return state;
    return {
      ...state,
      services: state.services.filter((port) => !rejected.has(`Service ${serviceKeyOfPort(port)}`)),
      hostPorts: state.hostPorts.filter(({ pod }) => !rejected.has(`Pod ${pod}`)),
      healthChecks: (state.healthChecks ?? []).filter(({ service }) => !rejected.has(`Service ${service}`)),
    };
  }

  /** Looks for the cause of a failed transaction. False when no object is at fault. */
  async find(state: ProxyState, options: RenderOptions): Promise<boolean> {
    return (await this.test([...byOwner(this.without(state))], options)) > 0;
  }

  /** Tests again the rejected objects that changed, or `all`: a module may have been installed. */
  async review(state: ProxyState, options: RenderOptions, all: boolean): Promise<void> {
    if (this.rejected.size === 0) return;
    const owners = byOwner(state);
    const again: [Owner, Parts][] = [];
    for (const [owner, { parts }] of this.rejected) {
      const now = owners.get(owner);
      if (!all && isDeepStrictEqual(now, parts)) continue;
      this.rejected.delete(owner);
      if (now) again.push([owner, now]);
    }
    if (again.length > 0) await this.test(again, options);
  }

  private async test(owners: readonly [Owner, Parts][], options: RenderOptions): Promise<number> {
    const found = await findRejected(owners, async (some) => {
      const state = {
        services: some.flatMap(([, parts]) => parts.services),
        hostPorts: some.flatMap(([, parts]) => parts.hostPorts),
        healthChecks: some.flatMap(([, parts]) => parts.healthChecks),
      };
      const { code, stderr } = await this.restore(trialTransaction(state, options));
      return code === 0 ? undefined : complaintOf(stderr);
    });
    await this.restore(END_OF_TRIAL);
    for (const [[owner, parts], complaint] of found) this.rejected.set(owner, { parts, complaint });
    return found.size;
  }
}
