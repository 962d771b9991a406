/** The real server's answers on disk: a folder with a file for each group, or one file with a sample of them. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import { json } from './documents.js';
import type { Exchange, Group } from './groups.js';
import { createNamespace, NAMESPACE, type Server } from './server.js';

export interface Recorded extends Pick<Exchange, 'label' | 'mutation' | 'answer'> {
  /** The date (UTC) on which a scenario was answered. */
  readonly day?: string;
}

/** By the group's name; undefined for a group that was not recorded. */
export type Recording = (group: string) => readonly Recorded[] | undefined;

export const SAMPLE = {
  file: fileURLToPath(new URL('../fixtures/kube-apiserver-answers.json.br', import.meta.url)),
  share: 0.1,
};

const fileOf = (folder: string, group: string) => join(folder, `${group.replace(/\W/g, '-')}.json.br`);
const read = (file: string): unknown => JSON.parse(brotliDecompressSync(readFileSync(file)).toString());

function write(file: string, value: unknown, quality: number): void {
  const params = { [constants.BROTLI_PARAM_QUALITY]: quality, [constants.BROTLI_PARAM_LGWIN]: 24 };
  writeFileSync(`${file}.new`, brotliCompressSync(json(value), { params }));
  renameSync(`${file}.new`, file);
}

export function openRecording(path: string): Recording {
  if (!existsSync(path)) throw new Error(`there is no recording at ${path}; make one with \`record\``);
  if (statSync(path).isFile()) {
    const sample = read(path) as Record<string, Recorded[]>;
    return (group) => sample[group];
  }
  return (group) => (existsSync(fileOf(path, group)) ? (read(fileOf(path, group)) as Recorded[]) : undefined);
}

/** False if a group could not be recorded. */
export async function record(server: Server, groups: readonly Group[], folder: string): Promise<boolean> {
  mkdirSync(folder, { recursive: true });
  await createNamespace(server, NAMESPACE);
  let isComplete = true;
  for (const group of groups) {
    try {
      const exchanges = await group.send(server);
      // kube-apiserver panics at a few objects, and has no opinion then.
      const answered = exchanges.filter(({ answer }) => answer.code !== 0);
      const day = new Date(server.nowMs()).toISOString().slice(0, 10);
      const recorded = answered.map(({ label, mutation, answer }): Recorded =>
        mutation ? { label, mutation, answer } : { label, answer, day },
      );
      write(fileOf(folder, group.name), recorded, 4);
      const [first] = answered;
      const isRefused = first?.mutation && first.answer.code >= 300;
      console.log(
        `${group.name}: ${answered.length}${isRefused ? `; the seed is invalid: ${json(first.answer.body)}` : ''}`,
      );
    } catch (error) {
      isComplete = false;
      console.error(`${group.name}: ${String(error)}`);
    }
  }
  return isComplete;
}

/** Keeps all scenarios and a fixed `share` of the mutations, whether or not skein agrees with them. */
export function writeSample(file: string, groups: readonly Group[], recording: Recording, share: number): number {
  const chance = (text: string) => createHash('sha256').update(text).digest().readUInt32BE() / 2 ** 32;
  const entries = groups.map(({ name }) => {
    const chosen = (recording(name) ?? []).filter(
      ({ label, mutation }, i) => !mutation || i === 0 || chance(name + label) < share,
    );
    return [name, chosen] as const;
  });
  write(file, Object.fromEntries(entries), 10);
  return entries.reduce((sum, [, chosen]) => sum + chosen.length, 0);
}
