/** `skein ls`: the applications of the dashboard's Overview. */
import type { Command } from 'commander';
import {
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  INGRESSES,
  JOBS,
  NODES,
  SERVICES,
  STATEFULSETS,
  type ResourceRef,
} from '../../api/resource.js';
import { applicationsOf, readyText, type Application } from '../../api/summaries/applications.js';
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

async function ls(flags: ListingFlags, context: CliContext): Promise<void> {
  const { items: deployments, related } = await openListing(DEPLOYMENTS as ResourceRef<WorkloadObject>, flags, context);
  const [others, services = [], ingresses = [], nodes = []] = await Promise.all([
    Promise.all([STATEFULSETS, DAEMONSETS, JOBS, CRONJOBS].map((kind) => related(kind as ResourceRef<WorkloadObject>))),
    related(SERVICES),
    related(INGRESSES),
    related(NODES),
  ]);
  const workloads = [...deployments, ...others.flatMap((list) => list ?? [])];
  const items = applicationsOf({ workloads, services, ingresses, nodes });
  if (flags.output === 'json') context.stdout.write(jsonText({ items }));
  else if (items.length === 0)
    context.stderr.write('No applications found: deploy one with `skein up` or `skein apply`.\n');
  else
    context.stdout.write(columns([['NAMESPACE', 'NAME', 'KIND', 'STATE', 'READY', 'ADDRESSES'], ...items.map(rowOf)]));
}
