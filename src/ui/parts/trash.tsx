/** The data of volumes that were deleted or set aside. Each node keeps its own. */
import type { JSX } from 'preact';
import { isUpstreamKubelet } from '../../api/skein/node-kinds.js';
import { isTrashRecord, TRASH_PATH, type ListedTrash } from '../../api/storage/trash.js';
import { bytesText } from '../../base/bytes-text.js';
import { useObjects } from '../app.js';
import { NODES } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { durationText } from '../model/time.js';
import type { Api } from '../net/api.js';
import { Failure } from './failure.js';
import { Ago } from './small.js';
import { Table, type Column } from './table.js';
import { useAnswers } from './use-nodes.js';

interface Entry extends ListedTrash {
  /** `NODE/ID`, as the commands take it. */
  readonly key: string;
}

async function trashOf(api: Api, node: string, signal: AbortSignal): Promise<Entry[]> {
  const { items } = await api.json<{ items: unknown[] }>(pathOf(NODES, '', node, 'proxy') + TRASH_PATH, { signal });
  return items.filter(isTrashRecord).map((record) => ({ ...record, key: `${node}/${record.id}` }));
}

const claimText = ({ claim, volume }: Entry) => (claim ? `${claim.namespace}/${claim.name}` : volume);

const COLUMNS: readonly Column<Entry>[] = [
  { title: 'Claim', width: 'minmax(8rem, 1fr)', cell: claimText, by: claimText },
  { title: 'Reason', width: '8rem', small: 'side', cell: ({ reason, note }) => <span title={note}>{reason}</span> },
  {
    title: 'Size',
    width: '5rem',
    cell: ({ usedBytes }) => (typeof usedBytes === 'number' ? bytesText(usedBytes) : '-'),
  },
  {
    title: 'Trashed',
    width: '6rem',
    cell: ({ trashedAt }) => (trashedAt ? <Ago at={trashedAt} /> : '-'),
    by: ({ agedMs }) => agedMs,
  },
  {
    title: 'Expires',
    width: '6rem',
    cell: ({ expiresInMs }) => (typeof expiresInMs === 'number' ? `in ${durationText(expiresInMs)}` : 'never'),
  },
  { title: 'Entry', width: 'minmax(10rem, 3fr)', small: 'hide', cell: ({ key }) => <code class="whole">{key}</code> },
];

export function Trash({ only }: { readonly only: (entry: ListedTrash) => boolean }): JSX.Element {
  const { all, complete, failure } = useObjects(NODES);
  const nodes = all.value.flatMap(({ metadata }) => (isUpstreamKubelet(metadata.labels) ? [] : (metadata.name ?? [])));
  const answers = useAnswers(nodes, trashOf);
  if (failure.value) return <Failure failure={failure.value} />;
  const silent = nodes.filter((node) => answers.has(node) && !answers.get(node));
  const entries = nodes.flatMap((node) => answers.get(node) ?? []).filter(only);
  const isComplete = complete.value && nodes.every((node) => answers.has(node));
  return (
    <>
      {silent.length > 0 ? (
        <p class="notice">The trash of these nodes cannot be read: {silent.join(', ')}</p>
      ) : undefined}
      <Table
        label="Trash"
        items={entries}
        columns={COLUMNS}
        keyOf={({ key }) => key}
        empty={isComplete ? 'No entries found in the trash.' : 'Loading …'}
      />
      {entries.length > 0 ? (
        <p class="quiet section">
          Get one back with <code>skein volume trash restore ENTRY</code>.
        </p>
      ) : undefined}
    </>
  );
}
