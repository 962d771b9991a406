import { constants, homedir } from 'node:os';
import { systemClock, type Cancel } from '../base/clock.js';
import { run } from './program.js';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
let interrupt: ((signal: NodeJS.Signals) => void) | undefined;

function onInterrupt(listener: (exitCode: number) => void): Cancel {
  const onSignal = (signal: NodeJS.Signals) => {
    // A second Ctrl-C ends the process. A terminal that is closed may send SIGHUP twice.
    process.off('SIGINT', onSignal);
    listener(128 + constants.signals[signal]);
  };
  interrupt = onSignal;
  for (const signal of SIGNALS) process.on(signal, onSignal);
  // Messages to a terminal that is gone must not stop the cleanup.
  process.stderr.on('error', () => undefined);
  return () => {
    interrupt = undefined;
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
}

// A reader that closes the pipe (`skein get pods | head`) is not an error.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (interrupt) interrupt('SIGPIPE');
  else process.exit(error.code === 'EPIPE' ? 0 : 1);
});

const ended = run(process.argv.slice(2), {
  get stdin() {
    return process.stdin;
  },
  stdout: process.stdout,
  stderr: process.stderr,
  env: process.env,
  homeDir: homedir(),
  clock: systemClock,
  onInterrupt,
});
// Pipes take their time: leave only when everything is written. Waiting for idle connections would take longer still.
void ended.then((code) => process.stdout.write('', () => process.stderr.write('', () => process.exit(code))));
