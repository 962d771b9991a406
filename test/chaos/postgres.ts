/** PostgreSQL, asked by `psql`, with a row for each commit. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { must, run } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import type { Engine, Place } from './engine.js';

const CONNECT_SECONDS = 2;
const TIMEOUT_MS = 5_000;
const IMAGE_TIMEOUT_MS = 900_000;
const DIRECTORY = join(ROOT, 'test/database');
const TABLE = 'create table if not exists rows (n int primary key)';

export const postgres: Engine = {
  statefulSet: 'db',
  async prepare({ agents, lab }) {
    const image = join(DIRECTORY, 'image');
    await must(image, [], { timeoutMs: IMAGE_TIMEOUT_MS });
    await Promise.all(agents.map(({ host }) => lab.exec(host, [image, 'load'], { timeoutMs: IMAGE_TIMEOUT_MS })));
  },
  manifest: () => readFile(join(DIRECTORY, 'postgres.yaml'), 'utf8'),
  async open(place) {
    await sql(place, TABLE);
  },
  async commit(place, number) {
    await sql(place, `insert into rows values (${number})`);
    return true;
  },
  async rows(place) {
    const text = await sql(place, 'select n from rows');
    return text.trim().split('\n').filter(Boolean).map(Number);
  },
  missing: () => {
    const found = (process.env['PATH'] ?? '').split(delimiter).some((directory) => existsSync(join(directory, 'psql')));
    return found ? undefined : 'needs psql';
  },
};

async function sql({ address, port }: Place, text: string): Promise<string> {
  const args = ['--no-psqlrc', '-qtA', '-h', address, '-p', String(port), '-U', 'postgres', '-c', text];
  const env = { PGCONNECT_TIMEOUT: String(CONNECT_SECONDS) };
  const { code, stdout, stderr } = await run('psql', args, { env, timeoutMs: TIMEOUT_MS });
  if (code !== 0) throw new Error(stderr.trim());
  return stdout;
}
