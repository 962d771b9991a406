/**
 * NetworkPolicies that cannot be enforced as written. They fail closed and alone: an invalid port or ipBlock allows
 * nothing, and a policy that is too large, or whose rules nft refuses, isolates its pods without allowing anything. All
 * other policies hold.
 */
import { parseNetwork, quoted } from '../../base/ip-address.js';
import type { Stored } from '../../api/object.js';
import { excessOf } from '../../api/skein/network-policy-limits.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import type { Problem } from '../../client/problem-reporter.js';
import { findRejected } from '../../platform/host/rejected-input.js';
import { DIRECTIONS, isolates, rulesOf } from './compile.js';
import { isValidPort } from './ports.js';

interface Verdict {
  readonly enforced: Stored<NetworkPolicy>;
  readonly problem?: Omit<Problem, 'object'>;
}

export function withoutRules(policy: Stored<NetworkPolicy>, reason: string, why: string): Required<Verdict> {
  const policyTypes = DIRECTIONS.filter((one) => isolates(policy, one)).map((one) =>
    one === 'ingress' ? ('Ingress' as const) : ('Egress' as const),
  );
  return {
    enforced: { ...policy, spec: { podSelector: policy.spec?.podSelector ?? {}, policyTypes } },
    problem: { reason, message: `the policy isolates its pods and allows nothing: ${why}` },
  };
}

function judge(policy: Stored<NetworkPolicy>): Verdict {
  const reason = 'InvalidNetworkPolicy';
  const excess = excessOf(policy.spec);
  if (excess) return withoutRules(policy, reason, `it ${excess}`);
  const rules = DIRECTIONS.flatMap((direction) => rulesOf(policy, direction));
  const cidrs = rules.flatMap(({ peers }) =>
    peers.flatMap(({ ipBlock }) => (ipBlock ? [ipBlock.cidr, ...(ipBlock.except ?? [])] : [])),
  );
  const cidr = cidrs.findIndex((one) => parseNetwork(one) === undefined);
  const port = rules.flatMap(({ ports = [] }) => ports).find((one) => !isValidPort(one));
  const part = cidr >= 0 ? `ipBlock with ${quoted(cidrs[cidr])}` : port && `port ${quoted(port.port ?? port.protocol)}`;
  return {
    enforced: policy,
    ...(part ? { problem: { reason, message: `the ${part} is invalid and allows nothing` } } : {}),
  };
}

/** API objects are frozen and shared: a verdict lasts until its policy changes. */
export class FaultyPolicies {
  private readonly judged = new WeakMap<NetworkPolicy, Verdict>();
  private rejected = new WeakMap<NetworkPolicy, Verdict>();

  /** The policy, or what is enforced in its place. */
  enforceable(policy: Stored<NetworkPolicy>): Stored<NetworkPolicy> {
    return this.verdictOf(policy).enforced;
  }

  problemsOf(policies: readonly Stored<NetworkPolicy>[]): Problem[] {
    return policies.flatMap((object) => {
      const { problem } = this.verdictOf(object);
      return problem ? [{ object, ...problem }] : [];
    });
  }

  /** Looks for the cause of a failed transaction. False when no policy is at fault. */
  async findRejected(
    policies: readonly Stored<NetworkPolicy>[],
    refusal: (some: readonly Stored<NetworkPolicy>[]) => Promise<string | undefined>,
  ): Promise<boolean> {
    const found = await findRejected(policies, (some) => refusal(some.map((policy) => this.enforceable(policy))));
    for (const [policy, complaint] of found) {
      this.rejected.set(
        policy,
        withoutRules(policy, 'RulesRejected', `this node cannot apply its rules: ${complaint}`),
      );
    }
    return found.size > 0;
  }

  retryRejected(): void {
    this.rejected = new WeakMap();
  }

  private verdictOf(policy: Stored<NetworkPolicy>): Verdict {
    let verdict = this.rejected.get(policy) ?? this.judged.get(policy);
    if (!verdict) this.judged.set(policy, (verdict = judge(policy)));
    return verdict;
  }
}
