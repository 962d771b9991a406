/**
 * Runs the projects of test/e2e/comparison under Docker Compose (`DOCKER_COMPOSE`) on one host, and under skein on two
 * others. `SKEIN_COMPOSE_RECORD=1` rewrites the recorded results of Docker Compose.
 */
import assert from 'node:assert/strict';
import { mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { compare, factsWhere, ofStep, readRecord, writeRecord } from '../e2e/comparison/compare.js';
import { DIFFERENCES, differingFacts, type Difference } from '../e2e/comparison/differences.js';
import { dockerEngine, skeinEngine, type Engine } from '../e2e/comparison/engines.js';
import { copyProject, PROJECTS, UNRUNNABLE, variablesOf, type Project } from '../e2e/comparison/projects.js';
import { runScenario, type Facts } from '../e2e/comparison/scenario.js';
import { runScript, SCRIPT } from '../e2e/comparison/script.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';

const DOCKER_COMPOSE = process.env['DOCKER_COMPOSE'] ?? 'docker-compose';
const DOCKER_HOST = 3;

/** These depend on the machine and on its Docker Engine, so only the two engines of one run are compared in them. */
const OF_MACHINE = / (limit\.|cgroup\.|sysctl\.|resolver\.|Cap|Cpus_|Groups|mount\.\/dev\/shm|reach\.MACHINE)/;

describe('projects under Docker Compose and under skein', function () {
  this.timeout(900_000);
  const cluster = useCluster(2, { agents: false });
  const occurred = new Set<Difference>();
  let docker: Engine;

  before(async () => {
    for (const agent of cluster.agents)
      Object.assign(agent.env, { SKEIN_VOLUME_GIGABYTES: '2', SKEIN_ALLOWED_UNSAFE_SYSCTLS: 'net.ipv4.ip_forward' });
    cluster.agent(1).env['SKEIN_DEVICES'] = 'zero=/dev/zero as=/dev/extra';
    await Promise.all([cluster.startAgents(180_000), cluster.lab.run('up', DOCKER_HOST, '--docker-net')]);
    docker = await dockerEngine(cluster.lab, DOCKER_HOST, DOCKER_COMPOSE);
  });

  async function underDocker(project: Project): Promise<Facts> {
    if (process.env['SKEIN_COMPOSE_RECORD']) {
      const { facts } = await runScenario(docker, project);
      await writeRecord(project, facts);
      return facts;
    }
    const recorded = await readRecord(project);
    const portable = (facts: Facts) => factsWhere(facts, (key) => !OF_MACHINE.test(key));
    const changes = (before: Facts, now: Facts) => differingFacts(project.name, portable(before), portable(now));
    const { facts } = await runScenario(
      docker,
      project,
      (step, now) => changes(ofStep(recorded, step), now).length === 0,
    );
    assert.deepEqual(changes(recorded, facts), [], 'Docker Compose: recorded -> now');
    return facts;
  }

  for (const project of PROJECTS) {
    it(`${project.name}: every difference is listed and announced`, async () => {
      for (const one of await compare(skeinEngine(cluster), project, await underDocker(project))) occurred.add(one);
    });
  }

  it('script: commands end and print as they do under Docker Compose', async () => {
    const facts = await runScript(docker);
    if (process.env['SKEIN_COMPOSE_RECORD']) await writeRecord(SCRIPT, facts);
    assert.deepEqual(facts, await readRecord(SCRIPT), 'Docker Compose: now -> recorded');
    assert.deepEqual(await runScript(skeinEngine(cluster)), facts, 'skein -> Docker Compose');
  });

  it('every listed difference still occurs', () => {
    assert.deepEqual(
      DIFFERENCES.filter((one) => !occurred.has(one)).map(({ title }) => title),
      [],
    );
  });

  it('both accept the keys that cannot be run here', async () => {
    const directory = await mkdtemp(join(cluster.agent(1).dataDir, '../unrunnable-'));
    await copyProject(UNRUNNABLE, directory);
    const env = variablesOf(1, docker.address, directory);
    assert.match(
      await must(DOCKER_COMPOSE, ['--project-directory', directory, 'config'], { env }),
      /^name: unrunnable$/m,
    );
    const { program, args, env: lab } = cluster.agent(1).skein('up', '--project-directory', directory, '--dry-run');
    assert.match(await must(program, args, { env: { ...env, ...lab } }), /^kind: Deployment$/m);
  });
});
