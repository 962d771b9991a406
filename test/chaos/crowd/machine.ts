/** The machine that gets crowded, in a cluster with ordinary hosts of the lab. */
import type { Agent } from '../../e2e/harness/agent.js';
import type { Cluster } from '../../e2e/harness/cluster.js';
import type { Shell } from '../../release/install/shell.js';
import type { Engine } from '../engine.js';

export interface Machine {
  readonly text: string;
  readonly node: string;
  readonly isEmulated: boolean;
  /** The agents on the lab's hosts. */
  readonly cluster: Cluster;
  /** The host that keeps the copies, and through which the test uses the cluster. */
  readonly standby: Agent;
  /** Sees the machine's cgroups and /dev/shm, also while the machine is cut off. */
  readonly shell: Shell;
  /** Starts all machines with their agents and images. */
  open(engine: Engine, limitMs: number): Promise<void>;
  restartAgent(): Promise<void>;
  /** 0 removes the limit, and so does a power loss. */
  limitDisk(megabytesPerSecond: number): Promise<void>;
  cut(): Promise<void>;
  heal(): Promise<void>;
  powerOff(): Promise<void>;
  powerOn(): Promise<void>;
  /** Stops everything, and leaves the machine's log in the cluster's log directory. */
  close(): Promise<void>;
}
