/** Protected namespaces: where each runs, and whether its standby could take over. */
import type { JSX } from 'preact';
import type { Stored } from '../../api/object.js';
import { conditionOf, PROTECTIONS, SERVING, STANDBY_READY, type Protection } from '../../api/federation/protection.js';
import { State } from './small.js';
import { Table, type Column } from './table.js';
import { usePolled } from './use-polled.js';

const PATH = `/apis/${PROTECTIONS.group}/${PROTECTIONS.version}/${PROTECTIONS.resource}`;

const nameOf = ({ metadata }: Stored<Protection>) => metadata.name;

function Role({ protection }: { readonly protection: Protection }): JSX.Element {
  const { role = 'unknown', phase } = protection.status ?? {};
  const { reason, message } = conditionOf(protection, SERVING) ?? {};
  const tone = reason === 'Active' || reason === 'Dormant' ? 'good' : phase === 'Active' ? 'bad' : 'busy';
  return (
    <span title={message}>
      <State tone={tone}>{tone === 'good' || reason === undefined ? role : `${role} (${reason})`}</State>
    </span>
  );
}

function Standby({ protection }: { readonly protection: Protection }): JSX.Element {
  const { status, message = 'unknown' } = conditionOf(protection, STANDBY_READY) ?? {};
  return (
    <span title={message}>
      <State tone={status === 'True' ? 'good' : 'bad'}>{message}</State>
    </span>
  );
}

const COLUMNS: readonly Column<Stored<Protection>>[] = [
  { title: 'Namespace', width: 'minmax(7rem, 1fr)', cell: nameOf, by: nameOf },
  { title: 'Role', width: 'minmax(8rem, 1fr)', small: 'side', cell: (one) => <Role protection={one} /> },
  { title: 'Other cluster', width: 'minmax(7rem, 1fr)', small: 'hide', cell: ({ spec }) => spec.peer },
  { title: 'Mode', width: '6rem', small: 'hide', cell: ({ spec }) => spec.mode },
  { title: 'Standby', width: 'minmax(16rem, 4fr)', cell: (one) => <Standby protection={one} /> },
];

export function Protections(): JSX.Element | null {
  // A cluster without links does not serve the kind.
  const items = usePolled<{ readonly items: readonly Stored<Protection>[] }>(PATH).value?.items ?? [];
  if (items.length === 0) return null;
  return (
    <>
      <h2 class="section">Protected namespaces</h2>
      <Table label="Protected namespaces" items={items} columns={COLUMNS} keyOf={nameOf} empty="" />
    </>
  );
}
