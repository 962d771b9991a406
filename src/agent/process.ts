/**
 * What the process of every kind of agent has: its log and metrics, and its handling of errors that no part handles.
 */
import { systemClock } from '../base/clock.js';
import { errorText, type Logger } from '../base/log.js';
import type { ComponentBase } from '../client/component.js';
import { createAgentLogger } from '../platform/observability/log.js';
import type { PrometheusMetrics } from '../platform/observability/metrics.js';
import type { AgentConfig } from './config.js';

export interface AgentBase extends ComponentBase {
  readonly metrics: PrometheusMetrics;
}

export const logOf = ({ logLevel: level, logFormat: format }: AgentConfig, create = createAgentLogger): Logger =>
  create({ level, format, nowMs: () => systemClock.nowMs() });

export const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => {
    if (signal.aborted) resolve();
    signal.addEventListener('abort', () => resolve(), { once: true });
  });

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

/** After this call, an uncaught exception is logged and counted, and ends only the callback or promise it came from. */
export function surviveUncaughtErrors({ log, metrics }: ComponentBase): void {
  const total = metrics.counter('skein_uncaught_errors_total', 'Exceptions and rejections that nothing handled');
  const report = (error: unknown) => {
    total.inc();
    log.error('uncaught error', { error: errorText(error), stack: error instanceof Error ? error.stack : undefined });
  };
  process.on('uncaughtException', report).on('unhandledRejection', report);
}
