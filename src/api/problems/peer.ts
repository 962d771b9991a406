/** What no rule can read from the objects, because only a peer's components know it. Pure. */
import { CLUSTER, problem, type Diagnosis, type Problem } from './problem.js';

const QUOTA_REMEDY = 'Delete objects, or give that peer more memory or a higher `storeQuotaMegabytes`.';

export const RULES = {
  StoreFull: {
    severity: 'critical',
    summary: 'has a peer whose disk is full',
    remedy: 'Free space in its data directory.',
  },
  StoreQuotaExceeded: { severity: 'critical', summary: 'refuses new objects', remedy: QUOTA_REMEDY },
  StoreQuotaLow: { summary: 'is near its store quota', remedy: QUOTA_REMEDY },
  PodsUnreachable: {
    severity: 'critical',
    summary: 'has pods that cannot reach each other',
    remedy: 'Run `skein check --network`, and open the ports between these machines.',
  },
  PodRangeOverlap: {
    summary: "has a pod range that overlaps a machine's network",
    remedy: 'Give those machines an address outside that range. The pod range of a cluster cannot be changed.',
  },
  PeerUnconnected: { summary: 'has peers without a connection', remedy: 'Open the peer port (7443) between them.' },
  PeerRefused: {
    summary: 'has peers that refuse each other',
    remedy:
      'Upgrade the older one, or reset a machine that does not belong here. After a removal, this ends by itself within a minute of the exit of its agent.',
  },
  PeerUnresponsive: {
    summary: 'has an agent that is stopped or frozen',
    remedy: 'Restart that agent.',
    isSilent: true,
  },
  NodeNameTaken: {
    summary: 'has two machines with one name',
    remedy: 'Restart the one that is no node with another `--name`, or remove one of them.',
  },
  SafeMode: { summary: 'has a peer in safe mode', remedy: 'Restart it without `--safe-mode` after the repair.' },
  WorkQuarantined: { summary: 'skips quarantined work', remedy: 'Change or delete the object.', isSilent: true },
  RotationIncomplete: { summary: 'has not replaced its keys everywhere', remedy: 'See `skein rotate --status`.' },
  RebootPending: {
    summary: 'has machines to reboot',
    remedy: '`skein reboot NAME…` reboots the named machines in turn.',
    isSilent: true,
  },
  ShutdownUnsafe: {
    summary: 'has a machine without an orderly shutdown',
    remedy:
      'Find the cause in the log of its agent and remove it, or drain the machine before each shutdown. Then restart the agent, which checks again.',
  },
  FederationDegraded: {
    summary: 'has a link or a protected namespace that does not work',
    remedy: 'Run `skein status` in both clusters.',
  },
  AlertsUndelivered: {
    summary: 'does not deliver all alerts',
    remedy: 'Check the receivers with `skein alerts test`.',
  },
} as const satisfies Record<string, Pick<Diagnosis, 'summary' | 'remedy'> & Partial<Diagnosis>>;

/**
 * The causes that a component knows of, by rule. Together they are the `warnings` of `/skein/v1/status`, which older
 * clients show. `repeated` is only for those clients, because other rules find the same.
 */
export type PeerWarnings = { readonly [Rule in keyof typeof RULES | 'repeated']?: readonly string[] };

const MAX_PER_RULE = 20;

export const warningTexts = (all: readonly PeerWarnings[]): string[] => all.flatMap((one) => Object.values(one).flat());

/** This cause is a node's own report, after `node NAME:`. It must not stand in for the alert about another node. */
const ownKey = (rule: keyof typeof RULES, cause: string) =>
  rule === 'ShutdownUnsafe' && { key: `${rule}/${cause.slice(0, cause.indexOf(':'))}` };

export const peerProblems = (all: readonly PeerWarnings[]): Problem[] =>
  (Object.keys(RULES) as (keyof typeof RULES)[]).flatMap((rule) =>
    all
      .flatMap((one) => one[rule] ?? [])
      .slice(0, MAX_PER_RULE)
      .map((cause) =>
        problem({ severity: 'warning', ...RULES[rule], rule, about: CLUSTER, cause, ...ownKey(rule, cause) }),
      ),
  );
