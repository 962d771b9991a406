/** The small things that all views are made of. */
import type { ComponentChildren, JSX } from 'preact';
import { useComputed } from '@preact/signals';
import type { Tone } from '../model/pod-state.js';
import { durationText, localTime } from '../model/time.js';
import { useApp } from '../app.js';

/** A word with an icon whose shape and colour show its health. */
export const State = ({
  tone,
  children,
}: {
  readonly tone: Tone;
  readonly children: ComponentChildren;
}): JSX.Element => <span class={`state ${tone}`}>{children}</span>;

/** How long ago something was, ticking. */
export function Age({ at }: { readonly at: string | undefined }): JSX.Element {
  const { nowMs } = useApp();
  const text = useComputed(() => (at === undefined ? '–' : durationText(nowMs.value - Date.parse(at))));
  return (
    <time dateTime={at} title={at === undefined ? undefined : localTime(at)}>
      {text}
    </time>
  );
}

export const Ago = ({ at }: { readonly at: string }): JSX.Element => (
  <>
    <Age at={at} /> ago
  </>
);

export const LocalTime = ({ at }: { readonly at: string }): JSX.Element => <time dateTime={at}>{localTime(at)}</time>;

/** A link where there is a place for it. */
export const Link = ({
  to,
  children,
}: {
  readonly to: string | undefined;
  readonly children: ComponentChildren;
}): JSX.Element => (to === undefined ? <span>{children}</span> : <a href={to}>{children}</a>);

/** What matters less. */
export const Dim = ({ children }: { readonly children: ComponentChildren }): JSX.Element => (
  <span class="dim">{children}</span>
);

/** Names with values, one under the other. */
export const Facts = ({
  of,
}: {
  readonly of: readonly (readonly [name: string, value: ComponentChildren])[];
}): JSX.Element => (
  <dl class="facts">
    {of.map(([name, value]) =>
      value === undefined || value === '' ? undefined : (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ),
    )}
  </dl>
);

/** How much of something is used; the numbers are beside it. */
export function Meter({ part, of }: { readonly part: number; readonly of: number }): JSX.Element {
  const share = of > 0 ? Math.min(1, part / of) : 0;
  return (
    <span class={`meter ${share > 0.9 ? 'bad' : share > 0.75 ? 'busy' : ''}`} aria-hidden="true">
      <span style={{ width: `${(share * 100).toFixed(1)}%` }} />
    </span>
  );
}
