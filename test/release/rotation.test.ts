/** Key rotations with linked clusters, and with the previous release, whose main module `scripts/release-check upgrade` names in SKEIN_PREVIOUS_PROGRAM. */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Json } from '../e2e/harness/api.js';
import { must, run } from '../e2e/harness/command.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { dump } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';

const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'] ?? assert.fail('run this with scripts/release-check upgrade');
const ROTATE = ['rotate', '--yes', '--grace', '0s'];

describe('a key rotation in a cluster from the previous release', function () {
  this.timeout(300_000);
  this.bail(true);
  let home: string;
  let agents: LocalAgent[] = [];
  let [one, two, late] = agents as [LocalAgent, LocalAgent, LocalAgent];

  const kubectl = ({ kubeconfig }: LocalAgent, ...words: string[]) =>
    must('kubectl', ['--kubeconfig', kubeconfig, ...words]);
  const password = (at: LocalAgent) => kubectl(at, 'get', 'secret', 'database', '-o', 'jsonpath={.data.password}');
  async function restart(agent: LocalAgent, main: string): Promise<void> {
    await agent.stop();
    // Also closes the connections that have the old certificate.
    await agent.kill();
    await agent.start(main);
    await agent.ready(2);
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-mixed-rotation-'));
    agents = await localAgents(3, home);
    [one, two, late] = agents as [LocalAgent, LocalAgent, LocalAgent];
    await startTogether(PREVIOUS, [one, two]);
    await kubectl(one, 'create', 'secret', 'generic', 'database', '--from-literal=password=kept');
  });
  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(home, { recursive: true, force: true });
  });

  it('runs once all are upgraded, and kubectl can still verify them with the first CA', async () => {
    await restart(one, MAIN);
    await restart(two, MAIN);
    const [oldConfig, oldCa] = [join(home, 'old.kubeconfig'), join(home, 'old.pem')];
    await must('cp', [one.kubeconfig, oldConfig]);
    await must('cp', [join(one.dataDir, 'pki/ca.pem'), oldCa]);
    await eventually('the rotation', 120_000, () => one.skein(MAIN, ...ROTATE).then(() => true));
    assert.notEqual(await readFile(join(one.dataDir, 'pki/ca.pem'), 'utf8'), await readFile(oldCa, 'utf8'));
    assert.match(await kubectl(two, '--certificate-authority', oldCa, 'get', 'secret'), /database/);
    const { stderr } = await run('kubectl', ['--kubeconfig', oldConfig, 'get', '--raw', '/api/v1/secrets']);
    assert.match(stderr, /Unauthorized|must be logged in|system:anonymous/);
  });

  it('leaves a data directory that the previous release opens', async () => {
    await restart(two, PREVIOUS);
    assert.equal(atob(await password(two)), 'kept');
    await kubectl(two, 'create', 'configmap', 'after');
    await kubectl(one, 'get', 'configmap', 'after');
  });

  it('lets a machine with the previous release join', async () => {
    await late.start(PREVIOUS, '--join', await one.skein(MAIN, 'token', 'create'));
    await late.ready(3);
    assert.equal(atob(await password(late)), 'kept');
  });
});

describe('a key rotation in linked clusters', function () {
  this.timeout(300_000);
  let home: string;
  let agents: LocalAgent[] = [];
  let [here, there] = agents as [LocalAgent, LocalAgent];

  /** Whether the link's record there has the other's present CA and no other. */
  async function pinsOnly(at: LocalAgent, other: LocalAgent): Promise<boolean> {
    const { items } = JSON.parse(
      await must('kubectl', ['--kubeconfig', at.kubeconfig, 'get', 'secrets', '-A', '-ojson']),
    );
    const records = items.flatMap(({ data = {} }: Json) => Object.values<string>(data).map((text) => atob(text)));
    const ca = await readFile(join(other.dataDir, 'pki/ca.pem'), 'utf8');
    return records.some(
      (text: string) => text.includes('"remote"') && JSON.parse(text).remote?.ca.trim() === ca.trim(),
    );
  }
  const isConnected = async (at: LocalAgent) =>
    JSON.parse(await at.skein(MAIN, 'link', 'list', '-o', 'json')).items[0].connected === true;
  const linked = () =>
    eventually(
      'the link',
      120_000,
      async () => {
        const facts = [pinsOnly(here, there), pinsOnly(there, here), isConnected(here), isConnected(there)];
        return (await Promise.all(facts)).every(Boolean);
      },
      { mostPollMs: 1_000 },
    );

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-linked-rotation-'));
    agents = await localAgents(2, home, 'site');
    [here, there] = agents as [LocalAgent, LocalAgent];
    await Promise.all(agents.map((agent) => startTogether(MAIN, [agent])));
    await here.skein(MAIN, 'link', 'add', 'there', await there.skein(MAIN, 'link', 'token', 'here'));
    await linked();
  });
  after(async function () {
    const failed = this.test?.parent?.tests.some((test) => test.isFailed());
    if (failed) for (const agent of agents) dump(`--- ${agent.name}\n${await agent.lastLines(30)}`);
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(home, { recursive: true, force: true });
  });

  it('keeps the link when both rotate at once', async () => {
    await Promise.all(agents.map((agent) => agent.skein(MAIN, ...ROTATE)));
    await linked();
  });

  it('keeps the link to a cluster that was down meanwhile', async () => {
    await there.kill();
    await here.skein(MAIN, ...ROTATE);
    await there.start(MAIN);
    await linked();
  });
});
