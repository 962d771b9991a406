/** Compares what a project does under skein with what it did under Docker Compose. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { differenceOf, differingFacts, type Difference } from './differences.js';
import type { Engine } from './engines.js';
import { COMPARISON, type Project } from './projects.js';
import { runScenario, type Facts } from './scenario.js';

const recordOf = ({ name }: Pick<Project, 'name'>) => join(COMPARISON, 'recorded', `${name}.json`);

export const readRecord = async (project: Pick<Project, 'name'>): Promise<Facts> =>
  JSON.parse(await readFile(recordOf(project), 'utf8'));

export const writeRecord = (project: Pick<Project, 'name'>, facts: Facts): Promise<void> =>
  writeFile(recordOf(project), `${JSON.stringify(facts, null, 2)}\n`);

export const factsWhere = (facts: Facts, isWanted: (key: string) => boolean): Facts =>
  Object.fromEntries(Object.entries(facts).filter(([key]) => isWanted(key)));

export const ofStep = (facts: Facts, step: string): Facts => factsWhere(facts, (key) => key.startsWith(`${step} `));

/** Fails on a difference that is not listed or not announced. Returns those that occurred. */
export async function compare(skein: Engine, project: Project, docker: Facts): Promise<Set<Difference>> {
  const unlisted = (expected: Facts, facts: Facts) =>
    differingFacts(project.name, expected, facts).filter((line) => !differenceOf(line));
  const isExpected = (step: string, facts: Facts) => unlisted(ofStep(docker, step), facts).length === 0;
  const { facts, output } = await runScenario(skein, project, isExpected);
  assert.deepEqual(unlisted(docker, facts), [], 'Docker Compose -> skein');
  const found = new Set(differingFacts(project.name, docker, facts).flatMap((line) => differenceOf(line) ?? []));
  for (const { title, warning } of found) assert.match(output, warning, `"${title}" is not announced:\n${output}`);
  return found;
}
