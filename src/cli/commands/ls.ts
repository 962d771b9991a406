/** `skein ls`: the applications of the dashboard's Overview. */
import type { Command } from 'commander';
import { GATEWAYS, GRPCROUTES, HTTPROUTES, TLSROUTES } from '../../api/gateway/resources.js';
import {
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  INGRESSES,
  JOBS,
  NODES,
  PODS,
  SERVICES,
  STATEFULSETS,
  type ResourceRef,
} from '../../api/resource.js';
import { applicationsOf, hasHostPorts, readyText, type Application } from '../../api/summaries/applications.js';
import type { GatewaySources } from '../../api/summaries/gateway-routes.js';
import type { WorkloadObject } from '../../api/summaries/workload-state.js';
import type { CliContext } from '../context.js';
import { addListingOptions, openListing, type ListingFlags } from '../listing.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';

const SHOWN_ADDRESSES = 3;

export function configure(command: Command, context: CliContext): void {
  addListingOptions(command)
    .description('List Compose projects, and the workloads outside of them, with their state and addresses.')
    .action((flags: ListingFlags) => ls(flags, context));
}

function rowOf(application: Application): string[] {
  const { namespace, name, kind, state, addresses } = application;
  const more = addresses.length > SHOWN_ADDRESSES ? ` + ${addresses.length - SHOWN_ADDRESSES} more` : '';
  return [
    namespace,
    name,
    kind,
    state,
    readyText(application),
    addresses.slice(0, SHOWN_ADDRESSES).join(', ') + more || '-',
  ];
}

type Related = Awaited<ReturnType<typeof openListing>>['related'];

/** The objects that give the workloads addresses. */
async function exposureOf(workloads: readonly WorkloadObject[], related: Related) {
  const [services = [], ingresses = [], nodes = [], pods, gateways] = await Promise.all([
    related(SERVICES),
    related(INGRESSES),
    related(NODES),
    workloads.some(hasHostPorts) ? related(PODS) : undefined,
    gatewaySources(related),
  ]);
  return { services, ingresses, nodes, pods, ...gateways };
}

async function gatewaySources(related: Related): Promise<GatewaySources> {
  const [httpRoutes, grpcRoutes, tlsRoutes] = await Promise.all([
    related(HTTPROUTES),
    related(GRPCROUTES),
    related(TLSROUTES),
  ]);
  if (![httpRoutes, grpcRoutes, tlsRoutes].some((routes) => routes?.length)) return {};
  // A route may attach to a Gateway of another namespace.
  const gateways = (await related(GATEWAYS, '')) ?? (await related(GATEWAYS));
  return { gateways, httpRoutes, grpcRoutes, tlsRoutes };
}

async function ls(flags: ListingFlags, context: CliContext): Promise<void> {
  const { items: deployments, related } = await openListing(DEPLOYMENTS as ResourceRef<WorkloadObject>, flags, context);
  const others = [STATEFULSETS, DAEMONSETS, JOBS, CRONJOBS].map((kind) => related(kind as ResourceRef<WorkloadObject>));
  const workloads = [...deployments, ...(await Promise.all(others)).flatMap((list) => list ?? [])];
  const items = applicationsOf({ workloads, ...(await exposureOf(workloads, related)) });
  if (flags.output === 'json') context.stdout.write(jsonText({ items }));
  else if (items.length === 0)
    context.stderr.write('No applications found: deploy one with `skein up` or `skein apply`.\n');
  else
    context.stdout.write(columns([['NAMESPACE', 'NAME', 'KIND', 'STATE', 'READY', 'ADDRESSES'], ...items.map(rowOf)]));
}
