/**
 * How a node learns until when it may run the pods of an exclusive namespace, without comparing clocks.
 *
 * The node notes the time on its own monotonic clock, and then writes a request with a new nonce into its Lease
 * `fence-NODE`. The home's controller answers in the same Lease with the milliseconds that are left of the cluster's
 * lease. The node adds them to the time that it noted. Any delay only shortens the permit.
 */

export const FENCING_NAMESPACE = 'kube-system';
/** The state of record of a protected namespace. */
export const stateLeaseName = (namespace: string): string => `protection-${namespace}`;
/** Label of such a Lease while the namespace's pods need a permit. Its value is the namespace. */
export const FENCED = 'federation.skein.dev/fenced';
/**
 * Label of a fenced namespace's Lease when there is no third site: a permit is needed to start pods, and does not
 * expire.
 */
export const NO_DEADLINE = 'federation.skein.dev/no-deadline';

/** Label of a Lease that holds a message for the third site until it is delivered, and the annotation with its JSON. */
export const ENDING = 'federation.skein.dev/ending';

export const permitLeaseName = (node: string): string => `fence-${node}`;
/** Label of such a Lease. */
export const PERMITS = 'federation.skein.dev/permits';
export const PERMIT_REQUEST = 'federation.skein.dev/request';
export const PERMIT_ANSWER = 'federation.skein.dev/answer';

export const SITE_RENEW_MS = 5_000;
/** The time from sending the last renewal until the home's pods are stopped. */
export const SITE_FENCE_MS = 20_000;
/** The time from seeing the last renewal until the standby may start. */
export const SITE_TAKEOVER_MS = 30_000;
