/** What every kind of agent does about errors that no part handles. */
import { errorText } from '../base/log.js';
import type { ComponentBase } from './base.js';

/** A taken port in words. */
export function plainStartError(error: unknown): unknown {
  const { code, address, port } = error as { code?: string; address?: string; port?: number };
  if (code === 'EADDRNOTAVAIL') {
    const why = `the address ${address} is not on this machine: --listen-address is one that is, --address may be another`;
    return new Error(why, { cause: error });
  }
  if (code !== 'EADDRINUSE') return error;
  return new Error(`the address ${address}:${port} is in use: another agent, or give other ports`, { cause: error });
}

/** From now on, an exception that nothing catches is logged and counted, and ends only the callback or promise it came from. */
export function surviveUncaughtErrors({ log, metrics }: ComponentBase): void {
  const total = metrics.counter('skein_uncaught_errors_total', 'Exceptions and rejections that nothing handled');
  const report = (error: unknown) => {
    total.inc();
    log.error('uncaught error', { error: errorText(error), stack: error instanceof Error ? error.stack : undefined });
  };
  process.on('uncaughtException', report).on('unhandledRejection', report);
}
