/** How much of the machine is kept from pods. */
import type { Node } from '../../api/types/core-v1.js';
import { shareOf } from '../../base/memory-budget.js';

const MIB = 2 ** 20;
/** What a busy agent takes besides the stored objects. */
const AGENT_BYTES = { peer: 192 * MIB, worker: 128 * MIB };

export interface NodeCapacityOptions {
  /** Pods at most; 110 by default. */
  readonly maxPods?: number;
  readonly reserved?: {
    readonly cpuMilli?: number;
    readonly memoryBytes?: number | undefined;
    readonly storageBytes?: number;
  };
  /** The memory that a new Node reserves unless `reserved` names an amount. */
  readonly agentBytes?: number;
}

interface CapacitySettings {
  readonly maxPods: number;
  readonly reservedMegabytes?: number | undefined;
  readonly reservedMillicores: number;
}

export const capacityOptionsOf = (
  { maxPods, reservedMegabytes, reservedMillicores }: CapacitySettings,
  isWorker = false,
): NodeCapacityOptions => ({
  maxPods,
  reserved: { cpuMilli: reservedMillicores, memoryBytes: reservedMegabytes && reservedMegabytes * MIB },
  agentBytes: isWorker ? AGENT_BYTES.worker : AGENT_BYTES.peer + shareOf('objects'),
});

/** A Node that offers all of its memory goes on doing so, because its pods might no longer fit otherwise. */
export function reservedMemory(
  { status }: Node,
  { reserved, agentBytes = 0 }: NodeCapacityOptions,
  machineBytes: number,
): number {
  if (reserved?.memoryBytes !== undefined) return Math.min(reserved.memoryBytes, machineBytes);
  const capacity = status?.capacity?.['memory'];
  const offersAll = capacity !== undefined && capacity === status?.allocatable?.['memory'];
  return offersAll ? 0 : Math.min(agentBytes, machineBytes / 2);
}
