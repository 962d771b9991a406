/** The logs of containers, merged as they arrive. The view stays at the end unless the user has scrolled up. */
import type { JSX } from 'preact';
import { memo } from 'preact/compat';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { useApp } from '../app.js';
import { spansOf } from '../model/ansi.js';
import { timeOfDay } from '../model/time.js';
import {
  LogMerge,
  sourceKey,
  type LogLine,
  type LogSource,
  KEPT,
  type LogSelection,
  type LogReach,
} from '../net/log-merge.js';
import { counted } from '../../api/problems/text.js';

/** Lines that are drawn together; a block that is full is never drawn again. */
const BLOCK = 200;
const COLOURS = 8;

export function Log({ sources }: { readonly sources: readonly LogSource[] | readonly [LogSelection] }): JSX.Element {
  const { api, clock } = useApp();
  const [previous, setPrevious] = useState(false);
  const [wrap, setWrap] = useState(true);
  const [times, setTimes] = useState(false);
  const [filter, setFilter] = useState('');
  const [reach, setReach] = useState<LogReach>({});
  const merge = useMemo(() => new LogMerge({ api, clock }, { ...reach, previous }), [api, previous, reach]);
  useEffect(() => merge.follow(sources), [merge, sources]);
  useEffect(() => () => merge.close(), [merge]);

  const all = merge.lines.value;
  const wanted = filter.toLowerCase();
  const lines = useMemo(
    () => (wanted === '' ? all : all.filter(({ text }) => text.toLowerCase().includes(wanted))),
    [all, wanted],
  );
  const given = sources.filter((one) => 'pod' in one);
  const seen = given.length > 0 ? given : [...new Map(all.map(({ source }) => [sourceKey(source), source])).values()];
  const names = useMemo(() => labelsOf(seen), [seen.map(sourceKey).join()]);
  const widest = Math.max(0, ...[...names.values()].map(({ text }) => text.length));
  const place = useRef<HTMLDivElement>(null);
  const atEnd = useRef(true);
  useLayoutEffect(() => {
    if (atEnd.current && place.current) place.current.scrollTop = place.current.scrollHeight;
  }, [lines, wrap]);

  const blocks = [];
  for (let from = 0; from < lines.length; from += BLOCK) blocks.push(lines.slice(from, from + BLOCK));
  return (
    <section class="log">
      <div class="bar">
        <input
          type="search"
          data-filter
          aria-label="Filter lines"
          placeholder="Filter lines"
          value={filter}
          onInput={({ currentTarget }) => {
            setFilter(currentTarget.value);
            if (reach.containing !== undefined) setReach({ sinceTime: reach.sinceTime });
          }}
        />
        <Toggle on={times} set={setTimes} text="Times" />
        <Toggle on={wrap} set={setWrap} text="Wrap" />
        {given.length > 0 ? <Toggle on={previous} set={setPrevious} text="Run before" /> : undefined}
        <label class="toggle">
          From{' '}
          <input
            type="datetime-local"
            onChange={({ currentTarget: { value } }) => {
              atEnd.current = value === '';
              setReach({ sinceTime: new Date(value).toJSON() ?? undefined });
            }}
          />
        </label>
        <span class="dim count">
          {lines.length === all.length ? counted(all.length, 'line') : `${lines.length} of ${all.length}`}
        </span>
      </div>
      <Reach merge={merge} reach={reach} wanted={wanted} setReach={setReach} />
      {[...merge.failures.value].map(([key, text]) => (
        <p key={key} class="notice">
          {key}: {text}
        </p>
      ))}
      <div
        ref={place}
        class={`lines${wrap ? ' wrap' : ''}${times ? ' times' : ''}`}
        style={{ '--from': `${widest}ch` }}
        role="log"
        aria-label="Log"
        aria-live="off"
        tabIndex={0}
        onScroll={({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) =>
          (atEnd.current = scrollHeight - scrollTop - clientHeight < 24)
        }
      >
        {lines.length === 0 ? <p class="dim">{absenceText(merge, reach)}</p> : undefined}
        {blocks.map((block) => (
          <Block key={block[0]?.id} lines={block} names={names} />
        ))}
      </div>
    </section>
  );
}

function absenceText({ lines, pending, failures, isCut }: LogMerge, { sinceTime, containing }: LogReach): string {
  if (lines.value.length > 0) return isCut.value ? 'None of the loaded lines matches.' : 'No line matches.';
  if (failures.value.size > 0) return 'No line could be read.';
  if (pending.value !== 0) return 'Loading …';
  if (containing !== undefined) return 'No line matches.';
  return sinceTime ? 'Nothing has been written since then.' : 'Nothing has been written yet.';
}

interface ReachProps {
  readonly merge: LogMerge;
  readonly reach: LogReach;
  /** The filter. */
  readonly wanted: string;
  readonly setReach: (reach: LogReach) => void;
}

/** Says which part of the log is shown, unless it is all of it. */
function Reach({
  merge,
  reach: { sinceTime, tailLines, containing },
  wanted,
  setReach,
}: ReachProps): JSX.Element | null {
  const isCut = merge.isCut.value;
  if (containing !== undefined) {
    const result = isCut
      ? 'More lines match. Choose a time, or a longer text.'
      : `The whole log${sinceTime ? ' from then on' : ''} was searched.`;
    return <p class="quiet reach">{merge.pending.value === 0 ? result : 'Searching …'}</p>;
  }
  if (!isCut) return null;
  const advice = sinceTime
    ? 'There are more lines. Choose a later time to see them.'
    : tailLines
      ? 'For earlier lines, choose a time.'
      : 'Only the last lines are shown.';
  return (
    <p class="quiet reach">
      {advice}{' '}
      {wanted !== '' ? (
        <button type="button" onClick={() => setReach({ sinceTime, containing: wanted })}>
          Search the whole log
        </button>
      ) : sinceTime || tailLines ? undefined : (
        <button type="button" onClick={() => setReach({ tailLines: KEPT })}>
          Load earlier lines
        </button>
      )}
    </p>
  );
}

const Toggle = ({
  on,
  set,
  text,
}: {
  readonly on: boolean;
  readonly set: (on: boolean) => void;
  readonly text: string;
}) => (
  <label class="toggle">
    <input type="checkbox" checked={on} onChange={({ currentTarget }) => set(currentTarget.checked)} /> {text}
  </label>
);

interface Label {
  readonly text: string;
  readonly colour: number;
}

/** A name without what all have: `web-7b64964d6b-5577f` → `5577f`. */
function shortener(names: readonly string[]): (name: string) => string {
  const [first = ''] = names;
  let length = first.length;
  while (length > 0 && !(first[length - 1] === '-' && names.every((name) => name.startsWith(first.slice(0, length)))))
    length--;
  // A number alone is not a useful label.
  return (name) => (/^\d*$/.test(name.slice(length)) ? name : name.slice(length));
}

/** The labels that distinguish the sources; none for a single source. */
function labelsOf(sources: readonly LogSource[]): ReadonlyMap<string, Label> {
  const pods = new Set(sources.map(({ pod }) => pod));
  const short = shortener([...pods]);
  const containers = new Set(sources.map(({ container }) => container));
  return new Map(
    sources.map((source, i) => {
      const text = [
        ...(pods.size > 1 ? [short(source.pod)] : []),
        ...(containers.size > 1 ? [source.container] : []),
      ].join(' ');
      return [sourceKey(source), { text, colour: i % COLOURS }];
    }),
  );
}

const Block = memo(
  ({ lines, names }: { readonly lines: readonly LogLine[]; readonly names: ReadonlyMap<string, Label> }) => (
    <div class="block">
      {lines.map(({ id, time, source, text }) => {
        const { text: name = source.pod, colour = 0 } = names.get(sourceKey(source)) ?? {};
        return (
          <div key={id} class="entry">
            <time>{timeOfDay(time)}</time>
            {name === '' ? undefined : (
              <span class={`from hue${colour}`} title={source.pod}>
                {name}
              </span>
            )}
            <span class="text">
              {spansOf(text).map(({ text: part, colour: ink, bold }, i) =>
                ink === undefined && !bold ? (
                  part
                ) : (
                  <span key={i} class={`${ink === undefined ? '' : `ansi${ink}`}${bold ? ' bold' : ''}`}>
                    {part}
                  </span>
                ),
              )}
            </span>
          </div>
        );
      })}
    </div>
  ),
  (a, b) =>
    a.names === b.names &&
    a.lines.length === b.lines.length &&
    a.lines[0] === b.lines[0] &&
    a.lines.at(-1) === b.lines.at(-1),
);
