/**
 * Text of the `iptables-restore --noflush` transactions that install rules. A partial one rewrites the blocks that
 * changed and, when they did, the small set of common chains. Pure.
 */
import type { Iptables } from '../../platform/host/network-languages.js';
import type { ProxyState } from './model.js';
import { renderBlock, renderRules, type Block, type RenderOptions, type Rules } from './render.js';

/** The whole state, as a first full sync writes it. */
export function render(state: ProxyState, options: RenderOptions): string {
  return [...fullTransactions(renderRules(state, options))].join('');
}

function write(
  table: string,
  chains: Iterable<readonly [string, readonly Iptables[]]>,
  removed: Iterable<string>,
): string {
  const declared: string[] = [];
  const rules: string[] = [];
  const deletions: string[] = [];
  for (const [chain, lines] of chains) {
    declared.push(`:${chain} - [0:0]`);
    for (const line of lines) rules.push(`-A ${chain} ${line}`);
  }
  for (const chain of removed) {
    declared.push(`:${chain} - [0:0]`);
    deletions.push(`-X ${chain}`);
  }
  if (declared.length === 0) return '';
  // iptables' nf_tables backend keeps declared chains in a sorted list and searches it from the front for every one:
  // 11,000 unsorted chains take it half a minute, in reverse order three seconds.
  declared.sort().reverse();
  return [`*${table}`, ...declared, ...rules, ...deletions, 'COMMIT', ''].join('\n');
}

/** A transaction ends after the block that brings it to this many chains, about 1 MB of text. */
export const CHAINS_PER_TRANSACTION = 2_000;

/**
 * An empty transaction. It lets the caller pause while many blocks are compared or removed, which adds nothing to
 * write.
 */
const PAUSE = '';

type Chains = readonly (readonly [string, readonly Iptables[]])[];

/**
 * Transactions of the nat table, to be written in this order. A block is whole in one of them. The last has the
 * `common` chains, which lead to the blocks, and deletes what is in `removed` by then. The others have the chains of
 * `needed`, to which blocks jump.
 */
function* natTransactions(
  blocks: Iterable<Chains | typeof PAUSE>,
  { common, needed }: { readonly common: Chains; readonly needed: Chains },
  removed: Iterable<string>,
): Generator<string> {
  const chains: Chains[number][] = [];
  for (const block of blocks) {
    if (block === PAUSE) {
      yield PAUSE;
      continue;
    }
    if (chains.length >= CHAINS_PER_TRANSACTION) yield write('nat', [...needed, ...chains.splice(0)], []);
    for (const chain of block) chains.push(chain);
  }
  const last = write('nat', [...common, ...chains], removed);
  if (last !== '') yield last;
}

/** Everything. Those of the `present` chains that nothing wants any more are deleted. */
export function* fullTransactions(rules: Rules, present: Iterable<string> = []): Generator<string> {
  const stale = new Set(present);
  function* blocks(): Generator<Chains> {
    for (const port of rules.ports.values()) {
      const block = renderBlock(port, rules.options);
      for (const chain of block.keys()) stale.delete(chain);
      yield [...block];
    }
  }
  const common = [...rules.nat];
  yield write('filter', rules.filter, []);
  yield* natTransactions(blocks(), { common, needed: common.filter(([chain]) => chain === 'KUBE-MARK-MASQ') }, stale);
}

const TRIAL = 'KUBE-TRIAL';

/**
 * The rules of a state in one chain per table that nothing jumps to: the kernel judges them, and no packet meets them.
 */
export function trialTransaction(state: ProxyState, options: RenderOptions): string {
  const { ports, nat, filter } = renderRules(state, options);
  const blocks = Array.from(ports.values(), (port) => renderBlock(port, options));
  const together = (chains: readonly Block[]) =>
    chains
      .flatMap((block) => [...block.values()].flat())
      .map((line) => line.replace(/-j KUBE-[\w-]+$/, '-j RETURN') as Iptables);
  return write('filter', [[TRIAL, together([filter])]], []) + write('nat', [[TRIAL, together([nat, ...blocks])]], []);
}

export const END_OF_TRIAL = write('filter', [], [TRIAL]) + write('nat', [], [TRIAL]);

const same = (a: readonly string[] | undefined, b: readonly string[]) =>
  a !== undefined && a.length === b.length && a.every((line, i) => line === b[i]);

/**
 * Only the chains that differ between two sets of rules; empty when none does. A port that is the same object is not
 * rendered.
 *
 * Tables change one after the other. What refuses traffic to a Service (filter) sees only what is not translated (nat),
 * so it is written before the translation ends, and taken away after it has begun: in between a packet would get no
 * answer, and its sender would try again after a second.
 */
export function* partialTransactions(before: Rules, after: Rules): Generator<string> {
  const removed: string[] = [];
  let rendered = 0;
  function* pauseAfter(chains: number): Generator<typeof PAUSE> {
    rendered += chains;
    if (rendered < CHAINS_PER_TRANSACTION) return;
    rendered = 0;
    yield PAUSE;
  }
  function* changedBlocks(): Generator<Chains | typeof PAUSE> {
    for (const [key, port] of after.ports) {
      const earlier = before.ports.get(key);
      if (earlier === port && before.options === after.options) continue;
      const [old, block] = [earlier && renderBlock(earlier, before.options), renderBlock(port, after.options)];
      for (const chain of old?.keys() ?? []) if (!block.has(chain)) removed.push(chain);
      yield [...block].filter(([chain, lines]) => !same(old?.get(chain), lines));
      yield* pauseAfter(old?.size ?? 0);
    }
    for (const [key, port] of before.ports) {
      if (after.ports.has(key)) continue;
      const block = renderBlock(port, before.options);
      for (const chain of block.keys()) removed.push(chain);
      yield* pauseAfter(block.size);
    }
  }
  const common = [...after.nat].filter(([chain, lines]) => !same(before.nat.get(chain), lines));
  const filter = [...after.filter].filter(([chain, lines]) => !same(before.filter.get(chain), lines));
  const both = filter.flatMap(([chain, lines]) => {
    const old = before.filter.get(chain) ?? [];
    const known = new Set(old);
    const added = lines.filter((line) => !known.has(line));
    return added.length > 0 ? [[chain, [...old, ...added]] as const] : [];
  });
  let first = write('filter', both, []);
  for (const translation of natTransactions(changedBlocks(), { common, needed: [] }, removed)) {
    yield translation === PAUSE ? PAUSE : first + translation;
    if (translation !== PAUSE) first = '';
  }
  yield write('filter', filter, []);
}
