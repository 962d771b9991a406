/** The receiver's process. Its argument is the directory of its socket. It exits when it has had no log for a while. */
import { systemClock as clock } from '../../../base/clock.js';
import { systemRandom as random } from '../../../base/random.js';
import type { ReceiverMethods, ReceiverStatus } from '../contracts.js';
import { serveControl } from '../control.js';
import { announceStart } from '../process.js';
import { Receiver } from './receiver.js';

const IDLE_MS = 30_000;

await announceStart(async (directory: string) => {
  const exitWhenIdle = () => clock.timer(IDLE_MS, () => receiver.directories.length === 0 && process.exit(0));
  let cancelExit = exitWhenIdle();
  const onChange = () => {
    cancelExit();
    cancelExit = exitWhenIdle();
    report();
  };
  const receiver: Receiver = new Receiver({ clock, random, onChange });
  const status = (): ReceiverStatus => ({ pid: process.pid, open: receiver.directories });
  const report = await serveControl<ReceiverMethods>(directory, { methods: receiver, status });
});
