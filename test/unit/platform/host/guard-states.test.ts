/** Follows every path through the guard's table of states, for all facts that can hold together. Needs a C compiler. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const HEADER = readFileSync('native/src/guard/states.h', 'utf8');

function namesIn(type: string): string[] {
  const body = HEADER.split(`enum ${type} {`)[1]!.split('};')[0]!;
  return [...body.matchAll(/^ {2}([A-Z_]+)/gm)].map(([, name]) => name!);
}

const STATES = namesIn('state');
const FACTS = namesIn('fact');
const OUTCOMES = namesIn('outcome').filter((name) => name !== 'ANY');
const PASSING = STATES.slice(0, STATES.indexOf('WAITING'));

/** What `facts_of` in fence.h guarantees. */
const IMPLIED = {
  ABANDONED: 'OVERDUE',
  OVERDUE: 'HELD',
  JOB_ENDED: 'NO_JOB',
  JOB_WAS_SEAL: 'JOB_ENDED',
  JOB_WAS_UNSEAL: 'JOB_ENDED',
  JOB_FAILED: 'JOB_ENDED',
};

type Holds = (fact: string) => boolean;

const holdsIn =
  (bits: number): Holds =>
  (fact) => {
    assert.ok(FACTS.includes(fact), fact);
    return (bits & (1 << FACTS.indexOf(fact))) !== 0;
  };

const isPossible = (holds: Holds) =>
  Object.entries(IMPLIED).every(([fact, implied]) => !holds(fact) || holds(implied)) &&
  !(holds('JOB_WAS_SEAL') && holds('JOB_WAS_UNSEAL'));

/** One step of a subject. */
interface Step {
  readonly holds: Holds;
  readonly states: readonly string[];
  /** For each state but the last, the outcomes that lead to the next one. */
  readonly outcomes: readonly (readonly string[])[];
}

function stepsOf(holds: Holds, decisions: string): Step[] {
  const [first, ...next] = decisions.split(' ').map((number) => STATES[Number(number)]!);
  const follow = (states: Step['states'], outcomes: Step['outcomes']): Step[] => {
    const row = PASSING.indexOf(states.at(-1)!);
    if (row < 0) return [{ holds, states, outcomes }];
    assert.equal(new Set(states).size, states.length, `a loop: ${states.join(' ')}`);
    const targets = next.slice(row * OUTCOMES.length, (row + 1) * OUTCOMES.length);
    return [...new Set(targets)].flatMap((to) =>
      follow([...states, to], [...outcomes, OUTCOMES.filter((_, at) => targets[at] === to)]),
    );
  };
  return follow([first!], []);
}

function allSteps(): Step[] {
  const directory = mkdtempSync(join(tmpdir(), 'skein-guard-states-'));
  try {
    const program = join(directory, 'decisions');
    // A state without a last row that always matches would read past the table.
    const checks = ['-Wall', '-Werror', '-fsanitize=bounds,object-size', '-fsanitize-undefined-trap-on-error'];
    execFileSync('gcc-12', ['-O1', ...checks, '-o', program, 'test/fixtures/guard/decisions.c']);
    const cases = Array.from({ length: 2 ** FACTS.length }, (_, bits) => bits).filter((bits) =>
      isPossible(holdsIn(bits)),
    );
    const lines = execFileSync(program, { input: cases.join('\n'), encoding: 'utf8', maxBuffer: 2 ** 26 }).split('\n');
    return cases.flatMap((bits, at) => stepsOf(holdsIn(bits), lines[at]!));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

const visits = ({ states }: Step, ...wanted: string[]) => wanted.some((state) => states.includes(state));
const outcomesOf = ({ states, outcomes }: Step, state: string) => outcomes[states.indexOf(state)] ?? [];
const mayHaveFailed = (step: Step, ...states: string[]) =>
  states.some((one) => outcomesOf(step, one).includes('FAILED'));

/** Whether the step has passed the state, and can only have done its work there. */
function hasDone(step: Step, state: string): boolean {
  const outcomes = outcomesOf(step, state);
  return outcomes.length > 0 && outcomes.every((outcome) => outcome === 'DONE' || outcome === 'NO_USERS');
}

describe('the states of the guard', () => {
  let steps: Step[];

  before(function () {
    this.timeout(60_000);
    steps = allSteps();
  });

  function check(applies: (step: Step) => boolean, isRight: (step: Step) => boolean): void {
    const chosen = steps.filter(applies);
    assert.ok(chosen.length > 0, 'no step is concerned');
    const wrong = chosen.find((step) => !isRight(step));
    if (wrong) assert.fail(`${wrong.states.join(' -> ')} with ${FACTS.filter(wrong.holds).join(', ')}`);
  }

  it('can all be reached', () => {
    assert.deepEqual(new Set(steps.flatMap(({ states }) => states)), new Set(STATES));
  });

  it('unseal and thaw nothing past the deadline, and keep the watch', () => {
    check(
      ({ holds }) => holds('OVERDUE'),
      (step) => !visits(step, 'UNSEALING', 'UNSEALED', 'THAWING', 'WRITING', 'UNWATCHED'),
    );
  });

  it('freeze, kill and seal nothing before the deadline', () => {
    const fencing = [...STATES.slice(0, STATES.indexOf('FENCED') + 1), 'SEALING'];
    check(
      ({ holds }) => !holds('OVERDUE'),
      (step) => !visits(step, ...fencing),
    );
  });

  it('begin to freeze in the first step past the deadline, whatever job is under way', () => {
    const exceptions = ['NAMESPACE', 'LAPSED', 'FREEZE_BEGUN', 'KILL_BEGUN'];
    check(
      ({ holds }) => holds('OVERDUE') && !exceptions.some(holds),
      ({ states }) => states[0] === 'EXPIRED',
    );
  });

  it('seal and answer past the deadline only when all writers are frozen or dead', () => {
    const wasFrozen = ({ holds, states }: Step) => states[0] === 'FENCED' && holds('LAPSED') && holds('JOB_ENDED');
    const isFrozen = (step: Step) =>
      wasFrozen(step) || hasDone(step, 'FROZEN') || ['FREEZING', 'STILL', 'LAPSING'].every((one) => hasDone(step, one));
    check(
      (step) => step.holds('OVERDUE') && visits(step, 'SEALING', 'SETTLED'),
      (step) => (visits(step, 'KILLING') ? hasDone(step, 'KILLING') : isFrozen(step)),
    );
  });

  it('answer for an overdue volume only after the job that seals it', () => {
    check(
      (step) => step.holds('OVERDUE') && !step.holds('NAMESPACE') && visits(step, 'SETTLED'),
      ({ holds }) => holds('JOB_WAS_SEAL'),
    );
  });

  it('kill when a freeze or its record fails, unless the subject was released', () => {
    check(
      (step) => mayHaveFailed(step, 'EXPIRED', 'STILL', 'LAPSING', 'FROZEN'),
      (step) => visits(step, 'KILLING') || outcomesOf(step, 'UNFREEZABLE').join() === 'RELEASED',
    );
  });

  it('go on killing once that has begun, and never freeze or seal a namespace', () => {
    check(
      ({ holds }) => holds('OVERDUE') && (holds('KILL_BEGUN') || holds('NAMESPACE')),
      (step) => step.states[0] === 'KILLING' && !(step.holds('NAMESPACE') && visits(step, 'FENCED', 'SEALING')),
    );
  });

  it('spare the frozen writers of a subvolume for ever, and those of other volumes for a minute', () => {
    const frozen = (step: Step) => outcomesOf(step, 'FROZEN').includes('DONE');
    check(frozen, (step) => visits(step, 'KILLING') === (step.holds('ABANDONED') && step.holds('NO_SUBVOLUME')));
  });

  it('forget a subject only when it is abandoned, its writers are dead and it has no job', () => {
    check(
      (step) => visits(step, 'FORGETTING'),
      (step) => step.holds('ABANDONED') && step.holds('NO_JOB') && hasDone(step, 'KILLING'),
    );
  });

  it('drop the list of frozen writers only when they are dead', () => {
    check(
      (step) => visits(step, 'KILLED'),
      (step) => hasDone(step, 'KILLING'),
    );
  });

  it('thaw only when the volume is writable, and the deadline still ahead', () => {
    check(
      (step) => visits(step, 'THAWING'),
      (step) => step.holds('JOB_WAS_UNSEAL') && !step.holds('JOB_FAILED') && hasDone(step, 'UNSEALED'),
    );
  });

  it('undo every fence before the deadline', () => {
    check(
      ({ holds }) => !holds('OVERDUE') && (holds('LAPSED') || holds('PAUSED')),
      (step) => visits(step, 'UNSEALING', 'UNSEALED', 'UNSEAL_FAILED'),
    );
  });

  it('leave the mounts of killed writers read-only until a request comes', () => {
    check(
      ({ holds }) => holds('REMOUNTED') && !['OVERDUE', 'LAPSED', 'PAUSED'].some(holds),
      (step) => visits(step, 'WRITING', 'UNWATCHED') !== step.holds('REQUESTED'),
    );
  });

  it('end the watch only of a subject without a deadline', () => {
    check(
      (step) => visits(step, 'UNWATCHED'),
      ({ holds }) => !holds('HELD'),
    );
  });
});
