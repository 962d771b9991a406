import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { json } from './documents.js';
import { GROUPS, type Group } from './groups.js';
import { compareWithKnown, KNOWN_FILE, readKnown, removeKnown, requestName } from './known.js';
import { startKubernetes } from './kubernetes-server.js';
import { openRecording, record, SAMPLE, writeSample } from './recording.js';
import type { Disagreement } from './replay.js';
import { describe, summarize } from './summary.js';

const HELP = `Compares skein's API server with the real one. Most requests are invalid on purpose.

  scripts/differential record BIN   record the answers of kube-apiserver 1.34; BIN is its folder, with etcd
  scripts/differential replay       send the recorded requests to an API server in this process, and compare
  scripts/differential show FILE    summarize a file that --out wrote
  scripts/differential sample       rewrite the sample that the tests replay

  --recording DIR   where the answers are kept (/var/tmp/differential)
  --only REGEX      only these groups, such as 'create Pod/', 'status ', 'Service/' or 'scenario cel'
  --rank LETTERS    list only the causes of these ranks (eabcwsfmzd); the table at the end explains them
  --examples N      requests shown for each cause (1)
  --out FILE        write every disagreement with its request, one JSON object a line
  --again FILE      replay only what disagreed, with one of these ranks, in a file that --out wrote
  --prune           remove the entries that agree now from known-disagreements.txt
  --port N          first of three ports for record (41100)

A replay fails on a disagreement of any rank that test/differential/known-disagreements.txt does not list, and on an
entry of that list that agrees. Intended differences are in test/differential/intended.ts.`;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    recording: { type: 'string', default: '/var/tmp/differential' },
    only: { type: 'string', default: '' },
    rank: { type: 'string', default: 'eabcwsfmzd' },
    examples: { type: 'string', default: '1' },
    out: { type: 'string' },
    again: { type: 'string' },
    prune: { type: 'boolean' },
    port: { type: 'string', default: '41100' },
    help: { type: 'boolean', short: 'h' },
  },
});
const only = new RegExp(options.only);
const groups = GROUPS.filter(({ name }) => only.test(name));
const isListed = ({ rank }: Disagreement) => options.rank.includes(rank);
const keysOf = (list: readonly Disagreement[]) => new Set(list.map(({ group, label }) => `${group}: ${label}`));

const readDisagreements = (file: string): Disagreement[] =>
  readFileSync(file, 'utf8')
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line) as Disagreement);

async function replayAll(chosen: readonly Group[], again?: ReadonlySet<string>) {
  const { replay, startReplayServer } = await import('./replay.js');
  const recording = openRecording(options.recording);
  const server = await startReplayServer(recording);
  const total = { compared: 0, intended: 0, disagreements: [] as Disagreement[], replayed: new Set<string>() };
  for (const group of chosen) {
    const all = recording(group.name);
    if (!all) console.error(`${group.name}: not recorded`);
    const isWhole = !again || again.has(`${group.name}: `);
    const recorded = all?.filter(({ label }) => isWhole || again.has(`${group.name}: ${label}`));
    if (!recorded?.length) continue;
    const { compared, intended, disagreements } = await replay(server, group, recorded);
    for (const { label } of recorded) total.replayed.add(requestName(group.name, label));
    total.compared += compared;
    total.intended += intended;
    total.disagreements.push(...disagreements);
  }
  await server.stop();
  if (options.out) writeFileSync(options.out, total.disagreements.map((one) => `${json(one)}\n`).join(''));
  return total;
}

async function replayAndJudge(): Promise<boolean> {
  const known = readKnown();
  const again = options.again ? keysOf(readDisagreements(options.again).filter(isListed)) : undefined;
  const { compared, intended, disagreements, replayed } = await replayAll(groups, again);
  console.log(summarize(disagreements, options.rank, Number(options.examples)));
  console.log(`${compared - intended - disagreements.length} of ${compared} agree; ${intended} differ on purpose`);
  // A whole replay also finds the entries of requests that are no longer sent.
  const isWhole = !options.only && !again && statSync(options.recording).isDirectory();
  const { unlisted, outdated } = compareWithKnown(known, disagreements, (request) => isWhole || replayed.has(request));
  for (const one of unlisted) console.log(`new disagreement of rank ${one.rank}:\n${describe(one)}`);
  for (const entry of outdated) console.log(`${options.prune ? 'removed' : 'outdated entry'}: ${entry}`);
  if (options.prune) removeKnown(outdated);
  console.log(`${unlisted.length} new disagreements, and ${outdated.length} outdated entries in ${KNOWN_FILE}`);
  return compared > 0 && unlisted.length === 0 && (outdated.length === 0 || options.prune === true);
}

async function main(command: string | undefined, argument: string | undefined): Promise<boolean> {
  if (command === 'record' && argument) {
    const server = await startKubernetes(argument, Number(options.port));
    const isComplete = await record(server, groups, options.recording);
    await server.stop();
    return isComplete;
  }
  if (command === 'show' && argument) {
    const disagreements = readDisagreements(argument).filter(({ group }) => only.test(group));
    console.log(summarize(disagreements, options.rank, Number(options.examples)));
    return true;
  }
  if (command === 'replay') return replayAndJudge();
  if (command === 'sample') {
    const count = writeSample(SAMPLE.file, GROUPS, openRecording(options.recording), SAMPLE.share);
    console.log(`${count} answers in ${SAMPLE.file}`);
    return true;
  }
  console.log(HELP);
  return options.help === true;
}

// So that `exit` handlers stop the real servers.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
process.exitCode = (await main(positionals[0], positionals[1])) ? 0 : 1;
