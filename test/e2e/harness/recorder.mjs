/**
 * Loaded into each thread of the release before its own code. It appends the place and name of each function that runs to the file that its URL
 * names. V8 reports a function once and optimizes it afterwards, so this costs little. A process that is killed loses the last second.
 */
import { appendFileSync } from 'node:fs';
import { Session } from 'node:inspector';

const EVERY_MS = 1_000;
const file = Buffer.from(new URL(import.meta.url).search.slice(1), 'base64url').toString();

function note(session) {
  session.post('Profiler.takePreciseCoverage', (error, coverage) => {
    const lines = (error ? [] : coverage.result).flatMap(({ url, functions }) => {
      const chunk = url.slice(url.lastIndexOf('/bundle/') + '/bundle/'.length);
      return (url.includes('/bundle/') ? functions : [])
        .filter(({ ranges }) => ranges[0].count > 0)
        .map(({ functionName, ranges }) => `${chunk}\t${ranges[0].startOffset}\t${functionName}\n`);
    });
    try {
      if (lines.length > 0) appendFileSync(file, lines.join(''));
    } catch {
      // The run has ended and removed the folder. The program under test must not notice.
    }
  });
}

const session = new Session();
session.connect();
session.post('Profiler.enable');
session.post('Profiler.startPreciseCoverage', { callCount: false, detailed: false });
setInterval(() => note(session), EVERY_MS).unref();
process.on('exit', () => {
  note(session);
  session.disconnect();
});
