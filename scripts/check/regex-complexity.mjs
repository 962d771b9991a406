/**
 * Decides whether a backtracking engine such as V8's runs a regular expression in linear time.
 *
 * The pattern becomes a position (Glushkov) automaton, with one more looping state for the search of the start position. Backtracking
 * is exponential if a state can return to itself on one input along two paths, and polynomial if one input both loops in p, leads
 * from p to q, and loops in q (Weber and Seidl, "On the degree of ambiguity of finite automata", 1991). Paths through a state where the
 * match has already succeeded do not count, because the engine never backtracks out of one.
 *
 * It errs towards reporting: lookarounds longer than one character are assumed to hold, and a backreference to match whatever its group
 * can. The libraries that do this either miss common cases (scslre) or take 30 s for src/ and time out (recheck).
 */
import { parseRegExpLiteral, visitRegExpAST } from '@eslint-community/regexpp';

/** Counted repetitions beyond these are treated as unbounded: of one character, and of a group. */
const MAX_CHARACTER_COPIES = 256;
const MAX_GROUP_COPIES = 10;
const CHARACTER_TYPES = new Set(['Character', 'CharacterClass', 'CharacterSet', 'ExpressionCharacterClass']);

/** A guard says whether a transition is allowed between two characters. */
const always = () => true;
const both = (a, b) => (a === always ? b : b === always ? a : (before, next) => a(before, next) && b(before, next));
const guarded = (ends, guards) =>
  ends.flatMap(({ state, guard }) => guards.map((other) => ({ state, guard: both(guard, other) })));
const isNewline = (char) => '\n\r\u2028\u2029'.includes(char);
const isWord = (char) => /\w/.test(char);

/** A fragment: the states it is entered and left by, and the guards under which it matches the empty string. */
/** @type {{ first: any[], last: any[], empty: any }} */
const EMPTY = { first: [], last: [], empty: [always] };
const either = (parts) => ({
  first: parts.flatMap(({ first }) => first),
  last: parts.flatMap(({ last }) => last),
  empty: parts.flatMap(({ empty }) => empty),
});

class Automaton {
  states = [];

  constructor(literal) {
    this.flags = literal.flags;
    const whole = this.alternatives(literal.pattern);
    for (const { state, guard } of whole.last) state.accepts ||= guard === always;
    if (!this.flags.sticky) this.concat(this.loop(this.position(always)), whole);
  }

  position(matches) {
    const state = { id: this.states.length, matches, edges: [], accepts: false };
    this.states.push(state);
    return { first: [{ state, guard: always }], last: [{ state, guard: always }], empty: [] };
  }

  matcher({ raw }) {
    const pattern = new RegExp(`^(?:${raw})$`, this.flags.raw.replace(/[dgmy]/g, ''));
    return (char) => pattern.test(char);
  }

  link(from, to) {
    for (const a of from.last) for (const b of to.first) a.state.edges.push({ ...b, guard: both(a.guard, b.guard) });
  }

  concat(a, b) {
    this.link(a, b);
    return {
      first: [...a.first, ...guarded(b.first, a.empty)],
      last: [...b.last, ...guarded(a.last, b.empty)],
      empty: a.empty.flatMap((one) => b.empty.map((other) => both(one, other))),
    };
  }

  loop(body) {
    this.link(body, body);
    return body;
  }

  alternatives({ alternatives }) {
    const sequence = ({ elements }) => elements.reduce((sum, node) => this.concat(sum, this.element(node)), EMPTY);
    return either(alternatives.map(sequence));
  }

  element(node) {
    if (CHARACTER_TYPES.has(node.type)) return this.position(this.matcher(node));
    if (node.type === 'Quantifier') return this.quantifier(node);
    if (node.type === 'Assertion') return this.assertion(node);
    if (node.type === 'Backreference') return either([node.resolved].flat().map((group) => this.alternatives(group)));
    return this.alternatives(node);
  }

  quantifier({ min, max, element }) {
    const limit = CHARACTER_TYPES.has(element.type) ? MAX_CHARACTER_COPIES : MAX_GROUP_COPIES;
    // An optional repetition never matches the empty string: JavaScript rejects that iteration.
    const optional = (body) => ({ ...body, empty: [always] });
    let result = EMPTY;
    let required = Math.min(min, limit);
    if (max > limit) {
      const loop = this.loop(this.element(element));
      result = required-- === 0 ? optional(loop) : loop;
    } else {
      // Two optional copies are as ambiguous as many, and keep the automaton small.
      for (let i = min; i < Math.min(max, min + 2); i++) result = optional(this.concat(this.element(element), result));
    }
    for (let i = 0; i < required; i++) result = this.concat(this.element(element), result);
    return result;
  }

  assertion(node) {
    const { kind, negate, alternatives } = node;
    const only = (guard) => ({ ...EMPTY, empty: [guard] });
    if (kind === 'start') return only((before) => this.flags.multiline && isNewline(before));
    if (kind === 'end') return only((_before, next) => this.flags.multiline && isNewline(next));
    if (kind === 'word') return only((before, next) => (isWord(before) !== isWord(next)) !== negate);
    const [{ elements }] = alternatives;
    if (alternatives.length === 1 && elements.length === 1 && CHARACTER_TYPES.has(elements[0].type)) {
      const matches = this.matcher(elements[0]);
      return only((before, next) => matches(kind === 'lookahead' ? next : before) !== negate);
    }
    // A dead end that is explored on the way past.
    return { ...only(() => true), first: this.alternatives(node).first };
  }
}

/** One character of each class that the pattern can tell apart. */
function alphabetOf(literal, states) {
  const codes = new Set([...Array(128).keys(), 0xa0, 0xe9, 0x2028, 0x4e00]);
  visitRegExpAST(literal, { onCharacterEnter: ({ value }) => codes.add(value) });
  const tests = [isWord, isNewline, ...states.map(({ matches }) => matches)];
  const classes = new Map();
  for (const code of codes) {
    const char = String.fromCodePoint(code);
    classes.set(tests.map((test) => Number(test(char))).join(''), char);
  }
  return [...classes.values()];
}

function reachableFrom(state) {
  const seen = new Set(state.edges.map((edge) => edge.state));
  for (const { edges } of seen) for (const edge of edges) seen.add(edge.state);
  return seen;
}

/** Breadth-first search. A node is an array of states and flags, with the last character read at its end. */
function finds(starts, successors, isGoal) {
  const keyOf = (node) => node.map((part) => part.id ?? part).join();
  const seen = new Map(starts.map((node) => [keyOf(node), node]));
  for (const node of seen.values()) {
    for (const next of successors(node)) {
      if (isGoal(next)) return true;
      if (!seen.has(keyOf(next))) seen.set(keyOf(next), next);
    }
  }
  return false;
}

/** `'linear'`, `'polynomial'` or `'exponential'`: the worst case of one search, in the length of the input. */
export function complexityOf(regex) {
  const literal = parseRegExpLiteral(regex);
  const { states } = new Automaton(literal);
  /** @type {Map<any, any>} */
  const reach = new Map(states.map((state) => [state, reachableFrom(state)]));
  const loops = states.filter((state) => reach.get(state).has(state));
  const failing = loops.filter(({ accepts }) => !accepts);
  if (failing.length === 0) return 'linear';
  const alphabet = alphabetOf(literal, states);
  for (const state of states) state.chars = new Set(alphabet.filter((char) => state.matches(char)));
  /** The transitions on `char` after which `goal` can still be reached. */
  const steps = (from, before, char, goal) =>
    from.edges.filter(({ state, guard }) => state.chars.has(char) && reach.get(state).has(goal) && guard(before, char));
  const failingSteps = (...args) => steps(...args).filter(({ state }) => !state.accepts);

  const hasTwoLoops = (p) =>
    finds(
      [...p.chars].map((char) => [p, p, false, char]),
      function* ([a, b, diverged, before]) {
        for (const char of alphabet)
          for (const x of failingSteps(a, before, char, p))
            for (const y of failingSteps(b, before, char, p)) yield [x.state, y.state, diverged || x !== y, char];
      },
      ([a, b, diverged]) => diverged && a === p && b === p,
    );
  // The states of a cycle that cannot succeed midway reach each other, so the first one stands for all of them.
  /** @type {Map<any, any>} */
  const cycles = new Map(loops.map((p) => [p, loops.filter((q) => reach.get(p).has(q) && reach.get(q).has(p))]));
  const representative = (p) => (cycles.get(p).some(({ accepts }) => accepts) ? p : cycles.get(p)[0]);
  if (failing.some((p) => representative(p) === p && hasTwoLoops(p))) return 'exponential';

  const sharesLoop = (p, q) =>
    [...p.chars]
      .filter((last) => q.chars.has(last))
      .some((last) =>
        finds(
          [[p, p, q, last]],
          function* ([a, b, c, before]) {
            for (const char of alphabet)
              for (const z of failingSteps(c, before, char, q))
                for (const x of steps(a, before, char, p))
                  for (const y of steps(b, before, char, q)) yield [x.state, y.state, z.state, char];
          },
          ([a, b, c, char]) => a === p && b === q && c === q && char === last,
        ),
      );
  const follows = (p, q) => reach.get(p).has(q) && representative(p) !== representative(q);
  const isPolynomial = loops.some((p) => failing.some((q) => follows(p, q) && sharesLoop(p, q)));
  return isPolynomial ? 'polynomial' : 'linear';
}
