/** How the process that runs an agent or a witness stops it, and hears about its start. */
export interface RunOptions {
  readonly signal: AbortSignal;
  /** A step of the start has finished. */
  readonly onProgress?: () => void;
  readonly onReady?: () => void;
}
