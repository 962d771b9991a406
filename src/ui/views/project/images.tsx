/** Whether a project's tags have moved. The registries are asked when the tab is opened. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { hasMoved, NOTIFY, OUTDATED_PATH, shortDigest, type TagState } from '../../../api/skein/image-news.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { DEPLOYMENTS } from '../../kinds.js';
import { Failure } from '../../parts/failure.js';
import { State } from '../../parts/small.js';
import { Table, type Column } from '../../parts/table.js';
import { useAllowed } from '../../parts/use-allowed.js';
import type { Polled } from '../../parts/use-polled.js';
import { isBusy, type Commands } from './commands.js';

const COLUMNS: readonly Column<TagState>[] = [
  { title: 'Service', width: 'minmax(8rem, 1fr)', cell: ({ service }) => service },
  {
    title: 'State',
    width: 'minmax(8rem, 1fr)',
    small: 'side',
    cell: (one) =>
      one.failure ? (
        <State tone="bad">unknown</State>
      ) : hasMoved(one) ? (
        <State tone="busy">outdated</State>
      ) : (
        <State tone="good">current</State>
      ),
  },
  { title: 'Image', width: 'minmax(8rem, 2fr)', cell: ({ reference }) => reference },
  { title: 'Deployed', width: '8rem', small: 'hide', cell: ({ deployed }) => shortDigest(deployed) },
  { title: 'Latest', width: '8rem', small: 'hide', cell: ({ latest }) => (latest ? shortDigest(latest) : '-') },
  {
    title: 'Updated',
    width: 'minmax(7rem, 1fr)',
    small: 'hide',
    cell: ({ update }) => (update && update !== NOTIFY ? `at ${update}` : 'by hand'),
  },
];

export function ProjectImages({
  of: { namespace, name },
  commands,
}: {
  readonly of: Application;
  readonly commands: Commands;
}): JSX.Element {
  const { api } = useApp();
  const [{ value, failure }, setAnswer] = useState<Polled<readonly TagState[]>>({});
  const mayUpdate = useAllowed('patch', DEPLOYMENTS, namespace);
  useEffect(() => {
    api.json<{ items: TagState[] }>(`${OUTDATED_PATH}?namespace=${encodeURIComponent(namespace)}`).then(
      ({ items }) => setAnswer({ value: items.filter(({ project }) => project === name) }),
      (error: Error) => setAnswer({ failure: error }),
    );
  }, [namespace, name]);
  if (failure) return <Failure failure={failure} />;
  const items = value ?? [];
  return (
    <>
      {mayUpdate && items.some(hasMoved) ? (
        <div class="bar">
          <button type="button" disabled={isBusy(commands.run)} onClick={() => void commands.begin('update', name)}>
            Update
          </button>
        </div>
      ) : undefined}
      <Table
        label="Images"
        items={items}
        columns={COLUMNS}
        keyOf={({ service }) => service}
        empty={value ? 'No image is pulled by a tag.' : 'Asking the registries …'}
      />
      {items.map((one) =>
        one.failure ? (
          <p key={one.service} class="notice">
            {one.service}: {one.failure}
          </p>
        ) : undefined,
      )}
    </>
  );
}
