/**
 * The functions that an agent can give up while its node stays ready. A component reports one through
 * {@link FaultReporter}, and the Node's condition `skein.dev/NAME` is true for as long as it lasts.
 */
import type { Severity } from './problem.js';

export type ConditionRule = readonly [severity: Severity, summary: string, remedy: string];

export const NODE_FAULTS = {
  DNSUnavailable: [
    'critical',
    'serves no cluster DNS',
    'Stop the program that has port 53 there, or bind it to one address (dnsmasq: `bind-interfaces`).',
  ],
} as const satisfies Record<string, ConditionRule>;

export type NodeFault = keyof typeof NODE_FAULTS;

export const conditionTypeOf = (fault: string): string => `skein.dev/${fault}`;

export interface FaultReporter {
  /** Says why the function does not work, or with `undefined` that it does. Repeating a report costs nothing. */
  set(fault: NodeFault, cause: string | undefined): void;
}
