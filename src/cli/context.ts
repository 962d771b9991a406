/** What a command gets from the process it runs in; tests pass their own. */
import type { Readable } from 'node:stream';
import type { Cancel, Clock } from '../base/clock.js';

export interface TextSink {
  /** Returns false when the reader is behind; a caller that writes much then waits for `drain`. */
  write(text: string | Buffer): boolean;
  once(event: 'drain', listener: () => void): unknown;
}

export interface CliContext {
  readonly stdin: Readable;
  readonly stdout: TextSink;
  readonly stderr: TextSink;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly homeDir: string;
  readonly clock: Clock;
  /**
   * Until it is cancelled, the first signal or closed output calls `listener` and does not end the process. The
   * listener gets the exit code that a shell would report.
   */
  readonly onInterrupt?: (listener: (exitCode: number) => void) => Cancel;
}
