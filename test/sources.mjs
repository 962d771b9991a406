/** Lets Node run the sources, in threads too: `--import tsx` does so in a process's first thread only. */
import { subscribe } from 'node:diagnostics_channel';
import { register } from 'tsx/esm/api';

register();

// What an agent only logs (src/base/impossible.ts) is an uncaught exception in a test, unless the test listens for it.
subscribe('skein.impossible', (error) => {
  if (!process.emit('impossible', error)) throw error;
});
