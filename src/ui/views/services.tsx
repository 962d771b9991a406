import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Stored } from '../../api/object.js';
import type { Service } from '../../api/types/core-v1.js';
import { useObjects } from '../app.js';
import { ENDPOINT_SLICES, INGRESSES, SERVICES } from '../kinds.js';
import { matches } from '../model/filter.js';
import { pathOf } from '../model/kinds.js';
import { endsOf, waysTo, type End, type Way } from '../model/service-ways.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { ObjectPast } from '../parts/history.js';
import { Age, Dim, Facts, Link, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { hrefTo } from '../router.js';

interface Row {
  readonly service: Stored<Service>;
  readonly ends: readonly End[];
  /** Its endpoints have been read. */
  readonly isKnown: boolean;
  readonly isRefused: boolean;
  readonly ways: readonly Way[];
}

const nameOf = ({ service }: Row) => service.metadata.name;
const readyOf = ({ ends }: Row) => ends.filter(({ ready }) => ready).length;

function stateOf(row: Row): JSX.Element {
  const { spec } = row.service;
  if (spec?.type === 'ExternalName') return <State tone="idle">{`→ ${spec.externalName ?? ''}`}</State>;
  if (!row.isKnown) return <Dim>{row.isRefused ? 'unknown' : '…'}</Dim>;
  const ready = readyOf(row);
  if (row.ends.length === 0) return <State tone="busy">Leads nowhere</State>;
  const text = `${ready} of ${row.ends.length} ready`;
  return <State tone={ready === 0 ? 'bad' : ready < row.ends.length ? 'busy' : 'good'}>{text}</State>;
}

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Name', width: 'minmax(10rem, 1.6fr)', cell: nameOf, by: nameOf },
  { title: 'Leads to', width: 'minmax(9rem, 1.2fr)', small: 'side', cell: stateOf, by: readyOf },
  {
    title: 'Reached at',
    width: 'minmax(12rem, 2fr)',
    cell: ({ ways: [way] }) => (way ? <span title={way.from}>{way.address}</span> : ''),
  },
  {
    title: 'Type',
    width: '7rem',
    small: 'hide',
    cell: ({ service }) => <Dim>{service.spec?.type}</Dim>,
    by: ({ service }) => service.spec?.type ?? '',
  },
  {
    title: 'Namespace',
    width: 'minmax(6rem, 1fr)',
    cell: ({ service }) => service.metadata.namespace,
    by: ({ service }) => service.metadata.namespace,
  },
  {
    title: 'Age',
    width: '4.5rem',
    end: true,
    small: 'hide',
    cell: ({ service }) => <Age at={service.metadata.creationTimestamp} />,
    by: ({ service }) => -Date.parse(service.metadata.creationTimestamp ?? ''),
  },
];

function useRows(namespace?: string) {
  const options = namespace === undefined ? {} : { namespace };
  const services = useObjects(SERVICES, options);
  const endpoints = useObjects(ENDPOINT_SLICES, options);
  const [slices, isKnown] = [endpoints.all.value, endpoints.complete.value];
  const isRefused = endpoints.failure.value !== undefined;
  const ingresses = useObjects(INGRESSES, options).all.value;
  const rows = useMemo(
    () =>
      services.all.value.map((service): Row => {
        const near = ingresses.filter(({ metadata }) => metadata.namespace === service.metadata.namespace);
        return { service, isKnown, isRefused, ends: endsOf(service, slices), ways: waysTo(service, near) };
      }),
    [services.all.value, slices, isKnown, isRefused, ingresses],
  );
  return { rows, complete: services.complete.value, failure: services.failure.value };
}

export function Services(): JSX.Element {
  const { rows, complete, failure } = useRows();
  const filter = useFilter();
  const shown = useMemo(
    () =>
      rows.filter(({ service, ways }) =>
        matches(
          filter,
          service,
          ways.map(({ address }) => address),
        ),
      ),
    [rows, filter],
  );
  return (
    <ListPage
      title="Services"
      count={shown.length}
      loading={!complete}
      failure={failure}
      hint="name, address, host or label=value"
    >
      <Table
        label="Services"
        items={shown}
        columns={COLUMNS}
        keyOf={({ service }) => service.metadata.uid}
        hrefOf={(row) => hrefTo('services', row.service.metadata.namespace, nameOf(row))}
        empty={filter === '' ? 'There is no Service.' : 'No Service matches.'}
      />
    </ListPage>
  );
}

export function ServicePage({ namespace, name }: { readonly namespace: string; readonly name: string }): JSX.Element {
  const { rows, complete, failure } = useRows(namespace);
  const row = rows.find((one) => nameOf(one) === name);
  const up = { href: '#/services', title: 'Services' };
  if (!row)
    return (
      <Detail up={up} name={name}>
        <Missing what={`Service ${name} in ${namespace}`} complete={complete} failure={failure} />
      </Detail>
    );
  const { service, ends, ways } = row;
  const { spec, metadata } = service;
  return (
    <Detail up={up} name={name}>
      <div class="flow">
        <section class="card">
          <h2>Reached at</h2>
          <ul>
            {ways.map(({ from, address, href }) => (
              <li key={address}>
                {href ? (
                  <a href={href} target="_blank" rel="noreferrer">
                    {address}
                  </a>
                ) : (
                  <code>{address}</code>
                )}{' '}
                <Dim>{from}</Dim>
              </li>
            ))}
          </ul>
        </section>
        <section class="card">
          <h2>Leads to {stateOf(row)}</h2>
          <ul>
            {ends.map(({ address, pod, node, ready, ending }) => (
              <li key={address}>
                <State tone={ready ? 'good' : ending ? 'idle' : 'busy'}>
                  <Link to={pod && hrefTo('pods', namespace, pod)}>{pod ?? address}</Link>
                </State>{' '}
                <Dim>
                  {pod ? address : ''} {node ? `on ${node}` : ''} {ready ? '' : ending ? 'ends' : 'not ready'}
                </Dim>
              </li>
            ))}
          </ul>
        </section>
      </div>
      <Facts
        of={[
          ['Namespace', metadata.namespace],
          ['Type', spec?.type],
          [
            'Selects',
            Object.entries(spec?.selector ?? {})
              .map(([key, value]) => `${key}=${value}`)
              .join(', '),
          ],
          ['Age', <Age at={metadata.creationTimestamp} />],
        ]}
      />
      <Tabs
        label="About the Service"
        tabs={[
          { id: 'events', title: 'Events', show: () => <Events of={{ kind: 'Service', namespace, name }} /> },
          { id: 'past', title: 'History', show: () => <ObjectPast path={pathOf(SERVICES, namespace, name)} /> },
        ]}
      />
    </Detail>
  );
}
