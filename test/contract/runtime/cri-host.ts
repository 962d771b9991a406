/** A private containerd with its CRI plugin, configured as docs/install/runtimes.md says, and agents' runtimes for it. */
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ProcessLimits } from '../../../src/node/runtime/process-limits.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { CriRuntime, type CriRuntimeOptions } from '../../../src/node/runtime/cri/cri-runtime.js';
import type { PodNetwork } from '../../../src/node/runtime/runtime.js';
import { startContainerd, type ContainerdHost } from '../../simulator/containerd-host.js';
import { examineCri } from '../../../src/installation/cri.js';
import { freePort } from '../../support/ports.js';

export const POD_PIDS = 500;

/** Only names addresses. They are multicast ones, to which the kernel refuses TCP without sending anything. */
export class ListedNetwork implements PodNetwork {
  readonly attached = new Map<string, readonly string[]>();
  failure: Error | undefined;
  private count = 0;

  reserve(): Promise<readonly string[]> {
    return Promise.reject(new Error('a CRI runtime has no sandbox without a network'));
  }

  attach(id: string): Promise<readonly string[]> {
    if (this.failure) return Promise.reject(this.failure);
    const ips = this.attached.get(id) ?? [`233.252.0.${++this.count}`, `ff0e::db8:0:${this.count}`];
    this.attached.set(id, ips);
    return Promise.resolve(ips);
  }

  handOver(from: string, to: string): Promise<void> {
    const ips = this.attached.get(from);
    if (ips) this.attached.set(to, ips);
    return this.detach(from);
  }

  detach(id: string): Promise<void> {
    this.attached.delete(id);
    return Promise.resolve();
  }
}

export interface CriHost extends ContainerdHost {
  /** containerd's own; it also holds `cni`, and the agent's `runtime`. */
  readonly directory: string;
  readonly network: ListedNetwork;
  readonly options: CriRuntimeOptions;
  make(change?: Partial<CriRuntimeOptions>): CriRuntime;
  /** Resolves when the plugin answers, which is after containerd does. */
  ready(): Promise<void>;
}

/** The handler `wrapped` is runc behind a script that appends its arguments to the file `calls`. */
export async function startCri(): Promise<CriHost | { readonly unavailable: string }> {
  const imagePort = await freePort();
  const host = await startContainerd(async (directory) => {
    const wrapper = `#!/bin/sh\necho "$@" >>${directory}/calls\nexec runc "$@"\n`;
    await writeFile(join(directory, 'wrapper'), wrapper, { mode: 0o755 });
    return `sandbox_image = "127.0.0.1:${imagePort}/skein-pause:1"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
stats_collect_period = 1
cni = { bin_dir = "${directory}/cni/bin", conf_dir = "${directory}/cni/conf" }
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes]
runc = { runtime_type = "io.containerd.runc.v2" }
wrapped = { runtime_type = "io.containerd.runc.v2", options = { BinaryName = "${directory}/wrapper" } }`;
  });
  if ('unavailable' in host) return host;
  const directory = dirname(host.address);
  const network = new ListedNetwork();
  const endpoint = `unix://${host.address}`;
  const options = { endpoint, stateDirectory: join(directory, 'runtime'), scope: 'test', imagePort };
  const ready = async () => {
    const untilMs = systemClock.monotonicMs() + 30_000;
    for (;;) {
      const { problem } = await examineCri(systemClock, endpoint);
      if (problem === undefined) return;
      if (systemClock.monotonicMs() > untilMs) throw new Error(problem);
      await systemClock.sleep(50);
    }
  };
  await ready();
  const processLimits = new ProcessLimits({ log: silentLogger, command: systemCommand }, { podPidsLimit: POD_PIDS });
  const make = (change = {}) =>
    new CriRuntime({ clock: systemClock, log: silentLogger, network, processLimits }, { ...options, ...change });
  return { ...host, directory, network, options, make, ready };
}
