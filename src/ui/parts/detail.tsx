/** The page of one object: its name, how it is, and what can be done with it. */
import type { ComponentChildren, JSX } from 'preact';
import type { Tone } from '../model/pod-state.js';
import { State } from './small.js';
import { Failure } from './failure.js';

interface DetailProps {
  readonly up: { readonly href: string; readonly title: string };
  readonly name: string;
  readonly state?: { readonly text: string; readonly tone: Tone } | undefined;
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export const Detail = ({ up, name, state, actions, children }: DetailProps): JSX.Element => (
  <>
    <header class="page detail">
      <p class="up">
        <a href={up.href}>{up.title}</a>
      </p>
      <h1>{name}</h1>
      {state ? <State tone={state.tone}>{state.text}</State> : undefined}
      <div class="actions">{actions}</div>
    </header>
    {children}
  </>
);

interface MissingProps {
  readonly what: string;
  readonly complete: boolean;
  readonly failure: Error | undefined;
}

/** What is shown of an object that is not there (any more), not there yet, or not for this user. */
export const Missing = ({ what, complete, failure }: MissingProps): JSX.Element =>
  failure ? (
    <Failure failure={failure} />
  ) : (
    <div class="empty">{complete ? `There is no ${what}. It may have been deleted.` : 'Loading …'}</div>
  );
