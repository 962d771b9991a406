/** Entry point of the thread in which the agent runs, under the watchdog that `watched-agent.ts` starts. */
import { getHeapStatistics } from 'node:v8';
import { parentPort, resourceLimits, workerData } from 'node:worker_threads';
import { setMemoryBudget } from '../base/memory-budget.js';
import { usableMemoryBytes } from '../platform/host/machine-facts.js';
import { systemClock } from '../base/clock.js';
import { errorText } from '../base/log.js';
import { isRemoval, RemovedError } from '../platform/host/removed.js';
import { keepCompiledCode } from '../platform/host/compiled-code.js';
import { returnFreeMemory } from '../platform/host/free-memory.js';
import { MachineShutdown } from '../platform/host/run-options.js';
import { ownThreadPath, ThreadCpu } from '../platform/host/watchdog/thread-cpu.js';
import { WorkBoard } from '../platform/host/watchdog/work-board.js';
import { WorkTracker } from '../platform/host/watchdog/work-tracker.js';
import type { WatchdogHandle } from '../cluster/quarantine/containment.js';
import { SHUT_DOWN, STOP, type AgentThreadData, type FromAgentThread } from '../cluster/quarantine/thread-protocol.js';
import type { AgentConfig } from './config.js';

async function run(): Promise<void> {
  const port = parentPort;
  if (!port) throw new Error('the agent thread must be started by the watchdog');
  const post = (message: FromAgentThread) => port.postMessage(message);
  const { config, board, unpublished, restarts } = workerData as AgentThreadData<AgentConfig>;
  const stop = new AbortController();
  port.on('message', (message) => message === STOP && stop.abort(new Error('the agent was asked to stop')));
  port.on('message', (message) => message === SHUT_DOWN && stop.abort(new MachineShutdown()));
  setMemoryBudget(usableMemoryBytes());
  keepCompiledCode(config.dataDir);
  const { runAgent } = await import('./agent.js');

  const tracker = new WorkTracker(systemClock, new WorkBoard(board));
  tracker.start();
  returnFreeMemory(systemClock);
  const threadPath = ownThreadPath();
  const cpu = new ThreadCpu(threadPath);
  const loadCpuMs = cpu.userMs();
  cpu.close();
  post({ type: 'loaded', threadPath, facts: { heapLimitBytes: heapLimitBytes(), loadCpuMs } });

  const watchdog: WatchdogHandle = {
    tracker,
    unpublished,
    restarts,
    setContacts: (contacts) => post({ type: 'contacts', contacts }),
    crash: (cause) => {
      post({ type: 'crashed', reason: (cause instanceof Error && cause.stack) || errorText(cause) });
      // In a worker thread this ends the thread only.
      process.exit(1);
    },
  };
  let error: Error | undefined;
  try {
    const [onProgress, onReady] = [() => post({ type: 'progress' }), () => post({ type: 'ready' })];
    await runAgent(config, { signal: stop.signal, onProgress, onReady }, watchdog);
  } catch (thrown) {
    // A cause may hold values that cannot be sent to another thread.
    error = new (isRemoval(thrown) ? RemovedError : Error)(thrown instanceof Error ? thrown.message : String(thrown));
    if (thrown instanceof Error && thrown.stack) error.stack = thrown.stack;
  }
  // A thread's output goes through the main thread: wait until it has arrived.
  await Promise.all([process.stdout, process.stderr].map((stream) => new Promise((done) => stream.write('', done))));
  post({ type: 'ended', error });
  process.exit(0);
}

/** The old generation's limit: V8 runs out of memory when that is full, however empty the young generation is. */
function heapLimitBytes(): number {
  const total = getHeapStatistics().heap_size_limit;
  return Math.max(total - (resourceLimits.maxYoungGenerationSizeMb ?? 0) * 2 ** 20, total / 2);
}

await run();
