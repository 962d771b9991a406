/** The table of applications that the Overview and the list of projects share. */
import type { ComponentChildren, JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { isLink } from '../../api/summaries/addresses.js';
import {
  applicationsOf,
  hasHostPorts,
  readyText,
  type Application,
  type Runnable,
} from '../../api/summaries/applications.js';
import { useApp, useObjects } from '../app.js';
import { GATEWAYS, GRPC_ROUTES, HTTP_ROUTES, INGRESSES, NODES, PODS, SERVICES, TLS_ROUTES } from '../kinds.js';
import { placeOf } from '../places.js';
import { hrefTo } from '../router.js';
import { useWorkloads } from '../workloads.js';
import { Dim, State } from './small.js';
import { Table, type Column } from './table.js';
import { isFailing, useProblemsIn } from '../problems.js';

function useGatewayRoutes(options: { readonly namespace?: string }) {
  const httpRoutes = useObjects(HTTP_ROUTES, options).all.value;
  const grpcRoutes = useObjects(GRPC_ROUTES, options).all.value;
  const tlsRoutes = useObjects(TLS_ROUTES, options).all.value;
  const isNeeded = httpRoutes.length + grpcRoutes.length + tlsRoutes.length > 0;
  // A route may attach to a Gateway of another namespace.
  const everywhere = useObjects(GATEWAYS, { namespace: '', isNeeded });
  const isRefused = everywhere.failure.value?.code === 403;
  const own = useObjects(GATEWAYS, { ...options, isNeeded: isNeeded && isRefused });
  return { gateways: (isRefused ? own : everywhere).all.value, httpRoutes, grpcRoutes, tlsRoutes };
}

export function useApplications(namespace?: string) {
  const options = namespace === undefined ? {} : { namespace };
  const { objects: workloads, complete, failure } = useWorkloads(namespace);
  const services = useObjects(SERVICES, options).all.value;
  const ingresses = useObjects(INGRESSES, options).all.value;
  const nodes = useObjects(NODES).all.value;
  const pods = useObjects(PODS, { ...options, isNeeded: workloads.some(hasHostPorts) }).all.value;
  const sources = { workloads, services, ingresses, nodes, pods, ...useGatewayRoutes(options) };
  // With only some of its kinds, a project would look healthy without its database.
  const found = useMemo(() => (complete ? applicationsOf(sources) : []), [complete, ...Object.values(sources)]);
  const chosen = useApp().namespace.value;
  const problems = useProblemsIn(namespace ?? chosen).value;
  const judged = <T extends Runnable>(one: T, parts: readonly Runnable[]): T =>
    one.tone !== 'bad' && parts.some((part) => isFailing(problems, part))
      ? { ...one, state: 'Failing', tone: 'bad' }
      : one;
  const applications = useMemo(
    () =>
      found.map((one) =>
        judged({ ...one, components: one.components.map((part) => judged(part, [part])) }, one.components),
      ),
    [found, problems?.map(({ key, severity }) => key + severity).join()],
  );
  return { applications, complete, failure };
}

export const Addresses = ({ of }: { readonly of: readonly string[] }): JSX.Element => (
  <span class="addresses" title={of.join('\n')}>
    {of.map((address) =>
      isLink(address) ? (
        <a key={address} href={address} target="_blank" rel="noreferrer">
          {address}
        </a>
      ) : (
        <span key={address}>{address}</span>
      ),
    )}
  </span>
);

export const RUNNING_COLUMNS: readonly Column<Runnable>[] = [
  {
    title: 'State',
    width: 'minmax(7rem, 1fr)',
    small: 'side',
    cell: ({ state, tone }) => <State tone={tone}>{state}</State>,
    by: ({ state }) => state,
  },
  { title: 'Ready', width: '4rem', cell: readyText, by: ({ ready }) => ready },
  { title: 'Addresses', width: 'minmax(10rem, 3fr)', cell: ({ addresses }) => <Addresses of={addresses} /> },
];

const COLUMNS: readonly Column<Application>[] = [
  { title: 'Name', width: 'minmax(8rem, 1.2fr)', cell: ({ name }) => name, by: ({ name }) => name },
  ...RUNNING_COLUMNS,
  { title: 'Kind', width: '7rem', small: 'hide', cell: ({ kind }) => <Dim>{kind}</Dim>, by: ({ kind }) => kind },
  {
    title: 'Namespace',
    width: 'minmax(6rem, 1fr)',
    small: 'hide',
    cell: (one) => one.namespace,
    by: (one) => one.namespace,
  },
];

export const Applications = (props: {
  readonly label: string;
  readonly items: readonly Application[];
  readonly empty: ComponentChildren;
}): JSX.Element => (
  <Table
    {...props}
    columns={COLUMNS}
    keyOf={({ kind, namespace, name, project = name }) => `${kind}/${namespace}/${project}`}
    hrefOf={(one) => (one.project === undefined ? placeOf(one) : hrefTo('projects', one.namespace, one.project))}
  />
);
