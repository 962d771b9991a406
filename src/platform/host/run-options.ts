/** How the process that runs an agent or a witness stops it, and hears about its start. */
export interface RunOptions {
  readonly signal: AbortSignal;
  /** A step of the start has finished. */
  readonly onProgress?: () => void;
  readonly onReady?: () => void;
}

/** The reason of a stop signal when the machine shuts down. After any other stop, containers keep running. */
export class MachineShutdown extends Error {
  readonly code = 'ERR_MACHINE_SHUTDOWN';

  constructor() {
    super('the machine shuts down');
  }
}

export const isMachineShutdown = (signal: AbortSignal): boolean => signal.reason instanceof MachineShutdown;
