/**
 * The rows of Kubernetes' conformance list, one test each, against a cluster: three agents on this machine unless told
 * otherwise. Settings come from the environment (scripts/conformance sets them):
 *
 *   SKEIN_CONFORMANCE_KUBECONFIG   run against this cluster; several separated by commas are peers of one
 *   SKEIN_CONFORMANCE_CONTAINERS   that cluster's nodes have the helper images: rows that need containers are run too
 *   SKEIN_CONFORMANCE_HOSTS        this many hosts with a Docker Engine each: rows that need containers are run too
 *   SKEIN_CONFORMANCE_FAST         an API server with a memory store in this process, without controllers
 *   SKEIN_CONFORMANCE_FOCUS        only rows whose id or name matches this pattern
 *   SKEIN_CONFORMANCE_BLOCK        only rows of these blocks, separated by commas
 *   SKEIN_CONFORMANCE_SLOW         also rows that take minutes by nature
 *   SKEIN_CONFORMANCE_REPORT       the scoreboard's file, which a whole run on hosts rewrites
 *   SKEIN_CONFORMANCE_RESUME       go on with what an interrupted run of the same commit left
 *   SKEIN_CONFORMANCE_JOBS         rows under way at a time (6)
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { ALL } from './all.js';
import { startAgents } from './clusters/agents.js';
import type { Cluster } from './clusters/cluster.js';
import { startHosts } from './clusters/hosts.js';
import { startInProcess } from './clusters/in-process.js';
import { openCluster } from './clusters/kubeconfig.js';
import { OutcomeFile } from './outcome-file.js';
import { formatReport, writeReport, type Results } from './report.js';
import { describeRows } from './suite.js';
import { readKnownFailures, readRows } from './table.js';

const setting = (name: string) => process.env[`SKEIN_CONFORMANCE_${name}`] || undefined;

const focus = new RegExp(setting('FOCUS') ?? '');
const blocks = setting('BLOCK')?.split(',');
const report = setting('REPORT');

const commit = spawnSync('git', ['rev-parse', '--short', 'HEAD'], { encoding: 'utf8' }).stdout?.trim();

const all = readRows();
const rows = all.filter(
  ({ id, testname, block }) => (focus.test(id) || focus.test(testname)) && (blocks?.includes(block) ?? true),
);

function start(): Promise<Cluster> {
  const kubeconfigs = setting('KUBECONFIG')?.split(',');
  if (kubeconfigs) return openCluster(kubeconfigs, { runsContainers: setting('CONTAINERS') !== undefined });
  const hosts = setting('HOSTS');
  if (hosts !== undefined) return startHosts(Number(hosts));
  return setting('FAST') === undefined ? startAgents() : startInProcess();
}

/** Of whole runs, which take long. */
function outcomeFile(): OutcomeFile | undefined {
  if (report === undefined) return undefined;
  const cluster = ['KUBECONFIG', 'HOSTS', 'FAST'].map((name) => setting(name) ?? '-').join(' ');
  const path = fileURLToPath(new URL('../../dist/conformance.jsonl', import.meta.url));
  return new OutcomeFile(path, `${commit} ${cluster}`, setting('RESUME') !== undefined);
}
const file = outcomeFile();

describeRows('Kubernetes conformance', {
  rows,
  slow: setting('SLOW') !== undefined,
  concurrency: Number(setting('JOBS') ?? 6),
  start,
  ...(file ? { file } : {}),
  ended: (outcomes, { description, runsContainers }) => {
    const results: Results = { rows, outcomes, known: readKnownFailures(), implemented: (id) => ALL[id] !== undefined };
    const isWhole = runsContainers && setting('KUBECONFIG') === undefined && rows.length === all.length;
    if (report !== undefined && isWhole) writeReport(report, results, description, commit);
    process.stdout.write(`\n${formatReport(results)}\n`);
  },
});
