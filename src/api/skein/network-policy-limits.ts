/**
 * How large a NetworkPolicy may be. Each rule and each named egress port becomes a set in the kernel of every node that
 * enforces it.
 */
const MAX_RULES = 1_000;
const MAX_NAMED_EGRESS_PORTS = 100;

interface Rule {
  readonly ports?: readonly { readonly port?: unknown }[] | undefined;
}

/** The limit that a policy exceeds, if any. */
export function excessOf(
  spec: { readonly ingress?: readonly Rule[] | undefined; readonly egress?: readonly Rule[] | undefined } | undefined,
): string | undefined {
  const { ingress = [], egress = [] } = spec ?? {};
  if (ingress.length + egress.length > MAX_RULES) return `may not have more than ${MAX_RULES} rules`;
  const named = egress.flatMap(({ ports = [] }) => ports.filter(({ port }) => typeof port === 'string'));
  return named.length > MAX_NAMED_EGRESS_PORTS
    ? `may not have more than ${MAX_NAMED_EGRESS_PORTS} named egress ports`
    : undefined;
}
