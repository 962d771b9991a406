/** Takes a project through `up`, a change, crashes, and `down` and `up`, and collects what can be observed after each. */
import assert from 'node:assert/strict';
import { chown, mkdir, mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { run } from '../harness/command.js';
import { eventually } from '../../support/eventually.js';
import type { Engine, Instance } from './engines.js';
import { copyProject, variablesOf, type Project, type Topic } from './projects.js';

/** Values by `STEP SERVICE KEY`, such as `crash web restarts`. */
export type Facts = Record<string, string>;

const PROBE = '/www/cgi-bin/probe';
const SETTLE_MS = 90_000;
const PATIENCE_MS = 30_000;

async function settledInstances(engine: Engine, { name }: Project): Promise<Instance[]> {
  const instances = await engine.instances(name);
  const changing = instances.filter(({ state }) => state === undefined).map(({ service }) => service);
  assert.deepEqual(changing, [], 'these are starting or stopping');
  return instances;
}

async function probe(instance: Instance, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await instance.exec(PROBE, ...args);
  assert.equal(code, 0, `probe ${args.join(' ')} in ${instance.service}: ${stderr}`);
  return stdout;
}

/** Replaces what differs between any two runs. */
function general(text: string, { pod }: Instance, { address }: Engine): string {
  return text
    .replaceAll(address, 'MACHINE')
    .replaceAll(/^(hostname|env\.HOSTNAME)=(.*)$/gm, (line, key: string, name: string) => {
      if (/^h\d$/.test(name)) return `${key}=the machine's`;
      return /^[0-9a-f]{12}$/.test(name) || name === pod ? `${key}=generated` : line;
    });
}

async function factsOf(instance: Instance, topics: readonly Topic[], engine: Engine): Promise<[string, string][]> {
  const seen = instance.state === 'running' && topics.length > 0 ? await probe(instance, 'look', ...topics) : '';
  const lines = [`state=${instance.state}`, `restarts=${instance.restarts}`, general(seen, instance, engine)];
  return [...lines.join('\n').matchAll(/^([^=\n]+)=(.*)$/gm)].map(([, key = '', value = '']) => [key, value]);
}

async function portFacts({ lab, host, address }: Engine, port: number): Promise<[string, string][]> {
  const curl = ['-s', '-m', '2', '--noproxy', '*', '-w', '%{local_ip}'];
  const [outside, local] = await Promise.all([
    run('curl', [...curl, `http://${address}:${port}/cgi-bin/probe`]),
    lab.exec(host, ['curl', ...curl, `http://localhost:${port}/cgi-bin/probe`]),
  ]);
  const [answer, seen, client] = outside.stdout.replaceAll(/\[::ffff:|\]/g, '').split(/\s/);
  return [
    [`${port} outside`, outside.code === 0 ? `${answer} sees ${seen === client ? 'the client' : 'another'}` : 'closed'],
    [`${port} localhost`, local.code === 0 ? (local.stdout.split(' ')[0] ?? '') : 'closed'],
  ];
}

async function observe(engine: Engine, project: Project, step: string, before: readonly Instance[]): Promise<Facts> {
  const instances = await settledInstances(engine, project);
  const topics = project.topics.filter((topic) => step === 'up' || topic === 'files' || topic === 'names');
  const facts = new Map<string, Set<string>>();
  // Replicas that agree have one value.
  const add = (key: string, value: string) => facts.set(key, (facts.get(key) ?? new Set<string>()).add(value));
  const ofInstance = async (instance: Instance) => {
    const { service, id } = instance;
    for (const [key, value] of await factsOf(instance, topics, engine)) add(`${service} ${key}`, value);
    add(`${service} replicas`, String(instances.filter((one) => one.service === service).length));
    if (step === 'change') add(`${service} replaced`, String(before.every((one) => one.id !== id)));
  };
  const ofPort = async (port: number) => (await portFacts(engine, port)).map(([key, value]) => add(key, value));
  await Promise.all([...instances.map(ofInstance), ...(project.ports ?? []).map(ofPort)]);
  return Object.fromEntries(
    [...facts.keys()].sort().map((key) => [`${step} ${key}`, [...facts.get(key)!].sort().join(' or ')]),
  );
}

/** The service must be restarted after each exit but the last. */
async function end(engine: Engine, project: Project, service: string, codes: readonly number[]): Promise<void> {
  const find = async () => (await engine.instances(project.name)).find((one) => one.service === service)!;
  for (const [index, code] of codes.entries()) {
    const before = await find();
    // The command may end together with its container, so its exit code says nothing.
    await before.exec(PROBE, 'exit', String(code));
    const hasEnded = async () => {
      const now = await find();
      if (now.state !== 'running') return index === codes.length - 1 && now.state;
      return now.restarts > before.restarts && (await now.exec(PROBE, 'look')).code === 0;
    };
    await eventually(`${service} has exited with ${code}`, SETTLE_MS, hasEnded, { pollMs: 200 });
  }
}

export interface Outcome {
  readonly facts: Facts;
  /** What all `up`s have printed. */
  readonly output: string;
}

/**
 * Ports and names follow a container's start by a moment. So each step is observed until its facts are `isExpected` or
 * the patience is over; without an expectation, until they are the same twice.
 */
export async function runScenario(
  engine: Engine,
  project: Project,
  isExpected?: (step: string, facts: Facts) => boolean,
): Promise<Outcome> {
  const root = await mkdtemp(join(engine.lab.dataDir(engine.host), '../comparison-'));
  const [directory, outside] = [join(root, project.name), join(root, 'outside')];
  await copyProject(project.name, directory);
  await mkdir(join(outside, 'bound'), { recursive: true });
  if (project.owned) {
    await mkdir(join(directory, project.owned));
    await chown(join(directory, project.owned), 1000, 1000);
  }
  const at = (revision: number) => ({
    name: project.name,
    directory,
    env: variablesOf(revision, engine.address, outside),
  });
  const settled = async () =>
    (await eventually('all have started', SETTLE_MS, () => settledInstances(engine, project))).value;
  const facts: Facts = {};
  async function look(step: string, before: readonly Instance[] = []): Promise<void> {
    let last: Facts | undefined;
    const endMs = performance.now() + PATIENCE_MS;
    const isSteady = async () => {
      const [earlier, now] = [last, await observe(engine, project, step, before)];
      last = now;
      return isExpected ? isExpected(step, now) || performance.now() > endMs : isDeepStrictEqual(earlier, now);
    };
    await eventually(`${project.name} is steady after ${step}`, SETTLE_MS, isSteady, { pollMs: 500 });
    Object.assign(facts, last);
  }

  async function mark(instances: readonly Instance[]): Promise<void> {
    const running = project.topics.includes('files') ? instances.filter(({ state }) => state === 'running') : [];
    await Promise.all(running.map((one) => probe(one, 'mark', one.service)));
  }

  await engine.prepare(project.name);
  let output = await engine.up(at(1));
  const first = await settled();
  await mark(first);
  await look('up');
  if (!project.isBrief) {
    output += await engine.up(at(2));
    await look('change', first);
    const { exits } = project;
    if (exits) {
      await mark((await settled()).filter(({ service }) => service in exits));
      for (const [service, codes] of Object.entries(exits)) await end(engine, project, service, codes);
      await look('crash');
    }
    await engine.down(at(2));
    output += await engine.up(at(2));
    await look('again');
  }
  await engine.down(at(2), '--volumes');
  return { facts, output };
}
