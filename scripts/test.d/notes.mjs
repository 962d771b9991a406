// Keeps what a run of scripts/test has noted, and divides files into jobs by it.
//
//   notes.mjs keep FOLDER              FOLDER has a folder for each tier; updates dist/record.json for the files that ran whole and passed
//   notes.mjs jobs FILE...             reads lines `TIER FILE`, and prints a line `TIER FILE...` for each job; the named files stay together
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { jobsOf } from './jobs.mjs';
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

function printJobs(keys, together) {
  const tests = keys.map((key) => {
    const [tier, file] = key.split(' ');
    return { tier, file, seconds: record.get(key)?.seconds };
  });
  for (const { tier, files } of jobsOf(tests, (file) => together.includes(file))) console.log(tier, ...files);
}

const [command, ...args] = process.argv.slice(2);
if (command === 'keep') keep(args[0]);
else if (command === 'jobs') printJobs(readFileSync(0, 'utf8').split('\n').filter(Boolean), args);
else throw new Error(`no command ${command}`);
