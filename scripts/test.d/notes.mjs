// Keeps what a run of scripts/test has noted, and orders files by it.
//
//   notes.mjs keep FOLDER              FOLDER has a folder for each tier; updates dist/record.json for the files that ran whole and passed
//   notes.mjs longest TIER FILE...     prints the files, the longest first
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { currentRecord, executedIn, LOCAL, writeRecord } from './record.mjs';

const record = currentRecord();

function keep(folder) {
  for (const tier of readdirSync(folder)) {
    const list = join(folder, tier, 'files');
    for (const line of existsSync(list) ? readFileSync(list, 'utf8').split('\n').filter(Boolean) : []) {
      const { file, ms, isComplete } = JSON.parse(line);
      const notes = join(folder, tier, `${encodeURIComponent(file)}.ran`);
      const ran = isComplete && existsSync(notes) ? executedIn([notes]) : undefined;
      if (isComplete) record.set(`${tier} ${file}`, { seconds: Math.round(ms / 100) / 10, ran });
    }
  }
  for (const key of record.keys()) if (!existsSync(key.split(' ')[1])) record.delete(key);
  writeRecord(LOCAL, record);
}

function longest(tier, files) {
  const secondsOf = (file) => record.get(`${tier} ${file}`)?.seconds ?? 0;
  for (const file of files.toSorted((a, b) => secondsOf(b) - secondsOf(a))) console.log(file);
}

const [command, first, ...rest] = process.argv.slice(2);
if (command === 'keep') keep(first);
else if (command === 'longest') longest(first, rest);
else throw new Error(`no command ${command}`);
