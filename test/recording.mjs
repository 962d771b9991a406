/** Tells the harness where the processes of the current test file note what they execute: in SKEIN_TEST_NOTES, if the file is listed. */
import { lstatSync, symlinkSync } from 'node:fs';
import { join, relative } from 'node:path';
import Mocha from 'mocha';
import { filesIn } from './selection.cjs';

const notes = process.env.SKEIN_TEST_NOTES;
const isRecorded = process.env.SKEIN_TEST_RECORD_ALL ? () => true : filesIn('recorded');
const isSharing = filesIn('shared cluster');

/** An agent notes each function once, so the files that share agents share their notes. */
function notesOf(file) {
  const path = join(notes, `${encodeURIComponent(file)}.ran`);
  if (isSharing(file) && !lstatSync(path, { throwIfNoEntry: false })) symlinkSync('shared.ran', path);
  return path;
}

/** More than the interval of e2e/harness/recorder.mjs. */
const LAST_NOTE_MS = 1_500;
let hasTested = false;

// Root hooks run too late for a suite's own `before`, and the workers of a parallel run have no reporter.
const run = Reflect.get(Mocha.Runnable.prototype, 'run');
Mocha.Runnable.prototype.run = function (done) {
  const file = relative('', this.file ?? '');
  if (!notes || !isRecorded(file)) {
    delete process.env.SKEIN_TEST_RECORD_TO;
    return run.call(this, done);
  }
  process.env.SKEIN_TEST_RECORD_TO = notesOf(file);
  hasTested ||= this.type === 'test';
  if (!hasTested || !this.title.startsWith('"after all" hook')) return run.call(this, done);
  // This hook may kill the agents, which have yet to note what the last test made them run.
  hasTested = false;
  setTimeout(() => run.call(this, done), LAST_NOTE_MS);
};
