/**
 * Seeded sequences of edits and commands over three projects, under Docker Compose (`DOCKER_COMPOSE`) on one host and
 * under skein on two others. `SEED=N` replays one; `SEQUENCES` and `FIRST` choose others.
 */
import assert from 'node:assert/strict';
import { getServers } from 'node:dns';
import { dockerEngine, skeinEngine, type Engine } from '../e2e/comparison/engines.js';
import { compareSequence } from '../e2e/comparison/sequences/compare.js';
import { generate } from '../e2e/comparison/sequences/generate.js';
import { useCluster } from '../e2e/harness/cluster.js';

const { DOCKER_COMPOSE = 'docker-compose', SEED, SEQUENCES = '3', FIRST = '1' } = process.env;
const SEEDS = SEED ? [Number(SEED)] : Array.from({ length: Number(SEQUENCES) }, (_, index) => Number(FIRST) + index);
const DOCKER_HOST = 3;
const ROUNDS = 7;

describe('sequences of commands under Docker Compose and under skein', function () {
  this.timeout(1_200_000);
  const cluster = useCluster(2, { agents: false });
  let docker: Engine;

  before(async () => {
    for (const agent of cluster.agents) agent.env['SKEIN_VOLUME_GIGABYTES'] = '2';
    await Promise.all([cluster.startAgents(180_000), cluster.lab.run('up', DOCKER_HOST, '--docker-net')]);
    // Many names must not resolve, and their queries must not leave the lab.
    for (const host of [1, 2, DOCKER_HOST])
      for (const server of getServers()) await cluster.lab.run('exec', host, 'ip', 'route', 'add', 'prohibit', server);
    docker = await dockerEngine(cluster.lab, DOCKER_HOST, DOCKER_COMPOSE);
  });

  for (const seed of SEEDS) {
    it(`seed ${seed}: the same is reached, the same files survive, and no more is run again`, async () => {
      const compared = await compareSequence(docker, skeinEngine(cluster), generate(seed, ROUNDS));
      for (const topic of [' asks ', ' reaches ', ' /data/', ' started', ' ran'])
        assert.ok(
          compared.some((key) => key.includes(topic)),
          `nothing was observed of "${topic}"`,
        );
    });
  }
});
