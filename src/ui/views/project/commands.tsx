/** The buttons that restart, stop, start and roll back a project, and the output of these commands. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { ProjectMessage } from '../../../api/skein/project-commands.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { DEPLOYMENTS } from '../../kinds.js';
import { withLocalTimes } from '../../model/time.js';
import { askCommand, runCommand } from '../../net/project-commands.js';
import { State } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';

const REWINDS = "Its services stop meanwhile. Today's data goes to the trash, and becomes a point to return to.";
const ACTIONS = {
  restart: ['Restart', 'Its services get new containers with the settings that are deployed. Volumes are kept.'],
  stop: ['Stop', 'Its containers are removed, and it does not answer until you start it. Volumes are kept.'],
  start: ['Start', 'Its stopped services start in the order of their dependencies.'],
  update: ['Update', 'Its services get the images that their tags name now. This is what would change:'],
  rollback: ['Roll back', 'This is what would change:'],
  rollbackData: ['Roll back with data', `${REWINDS} This is what would change:`],
  rewind: ['Rewind', `${REWINDS} This is what would be discarded:`],
} as const;
type Action = keyof typeof ACTIONS;

const TONES = { checking: 'busy', running: 'busy', done: 'good', failed: 'bad' } as const;

interface Run {
  readonly action: Action;
  readonly state: keyof typeof TONES;
  readonly output: string;
}

export interface Commands {
  readonly run: Run | undefined;
  /** Counts the commands that have ended, so that what they change can be read again. */
  readonly ended: number;
  readonly begin: (action: Action, project: string, to?: number) => Promise<void>;
  readonly dismiss: () => void;
}

const textOf = (message: ProjectMessage) => ('text' in message ? withLocalTimes(message.text) : '');

/** How much a rewind discards grows while the user reads. */
const essenceOf = (plan: string) => plan.replaceAll(/writes of the last .*/g, '');

/** A command is first checked by a dry run, whose plan and warnings the user confirms. */
export function useCommands(namespace: string): Commands {
  const { api, dialogue } = useApp();
  const [run, setRun] = useState<Run>();
  const [ended, setEnded] = useState(0);
  const isLeft = useRef(false);
  useEffect(() => () => void (isLeft.current = true), []);
  async function begin(action: Action, project: string, to?: number): Promise<void> {
    const [label, effect] = ACTIONS[action];
    const request = { namespace, project, command: action, to };
    let output = '';
    const show = (state: Run['state'], more = '') => setRun({ action, state, output: (output += more) });
    try {
      const title = action === 'rollbackData' ? `Roll back ${project} with its data?` : `${label} ${project}?`;
      let agreed: { readonly plan: string; readonly after: string | undefined } | undefined;
      // A change with kubectl is no operation, so the plan is made again after the answer.
      for (;;) {
        show('checking');
        const planned = await askCommand(api, request);
        const [plan, after] = [planned.map(textOf).join(''), planned.find((one) => one.type === 'plan')?.after];
        if (agreed && (agreed.after !== after || essenceOf(agreed.plan) === essenceOf(plan))) break;
        setRun(undefined);
        const text = agreed ? ['The project has changed since you were asked.', effect] : [effect];
        if (isLeft.current || !(await dialogue.ask(title, text, label, plan))) return;
        agreed = { plan, after };
      }
      const { after } = agreed;
      show('running');
      const ok = await runCommand(api, { ...request, after, isDryRun: false }, (one) => show('running', textOf(one)));
      show(ok ? 'done' : 'failed');
    } catch (error) {
      show('failed', error instanceof Error ? error.message : String(error));
    }
    setEnded((count) => count + 1);
  }
  return { run, ended, begin, dismiss: () => setRun(undefined) };
}

export const isBusy = (run: Run | undefined): boolean => run !== undefined && TONES[run.state] === 'busy';

export function CommandButtons({
  of: { namespace, name, components },
  commands: { run, begin },
}: {
  readonly of: Application;
  readonly commands: Commands;
}): JSX.Element | null {
  if (!useAllowed('patch', DEPLOYMENTS, namespace)) return null;
  const isRunning = components.some(
    ({ kind, state, tone }) => tone !== 'idle' || (kind === 'CronJob' && state !== 'Stopped'),
  );
  const offered: Action[] = [
    ...(components.some(
      ({ kind, state, tone }) => state === 'Stopped' || (tone !== 'good' && kind !== 'Job' && kind !== 'CronJob'),
    )
      ? (['start'] as const)
      : []),
    ...(isRunning ? (['restart', 'stop'] as const) : []),
    'rollback',
  ];
  return (
    <>
      {offered.map((action) => (
        <button key={action} type="button" disabled={isBusy(run)} onClick={() => void begin(action, name)}>
          {ACTIONS[action][0]}
        </button>
      ))}
    </>
  );
}

export function CommandOutput({ commands: { run, dismiss } }: { readonly commands: Commands }): JSX.Element | null {
  // The button may be far below.
  const place = useRef<HTMLElement>(null);
  useEffect(() => {
    if (run?.state !== 'checking') place.current?.scrollIntoView({ block: 'center' });
  }, [run?.state]);
  if (!run) return null;
  return (
    <section ref={place} class="card report" aria-label="Command" aria-live="polite">
      <div class="bar">
        <h2>{ACTIONS[run.action][0]}</h2>
        <State tone={TONES[run.state]}>{run.state}</State>
        {isBusy(run) ? undefined : (
          <button type="button" class="end" onClick={dismiss}>
            Close
          </button>
        )}
      </div>
      {run.output ? <pre class="output">{run.output}</pre> : undefined}
    </section>
  );
}
