/**
 * The containerd that each host's Docker Engine has brought, for agents that use it without the engine. With SKEIN_E2E_RUNTIME=containerd all
 * agents of the lab do. With SKEIN_E2E_RUNTIME=cri they use a second containerd, by its CRI plugin.
 */
import { spawn } from 'node:child_process';
import { systemClock } from '../../../src/base/clock.js';
import { METHODS } from '../../../src/node/runtime/containerd/api.js';
import { ContainerdClient } from '../../../src/node/runtime/containerd/client.js';
import { ContainerdImages } from '../../../src/node/runtime/containerd/images.js';
import type { Lab } from './lab.js';
import { eventually } from '../../support/eventually.js';

/** As the runtime calls it. */
const namespaceOf = ({ runtime }: Lab) => (runtime === 'cri' ? 'k8s.io' : 'skein');

export class HostContainerds {
  private readonly clients: ReadonlyMap<number, ContainerdClient>;

  constructor(
    private readonly lab: Lab,
    hosts: readonly number[],
  ) {
    const clientOf = (host: number) => new ContainerdClient(systemClock, lab.containerdAddress(host), namespaceOf(lab));
    this.clients = new Map(hosts.map((host) => [host, clientOf(host)]));
  }

  /** Gives them images that their engines have. */
  async copy(...images: string[]): Promise<void> {
    for (const [host, client] of this.clients) {
      const save = spawn('docker', ['--host', this.lab.dockerHost(host), 'save', ...images], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      await new ContainerdImages(client, systemClock).load(save.stdout);
    }
  }

  /** Resolves when no host has a container. */
  async containersGone(): Promise<void> {
    await eventually('containers are gone', 60_000, async () => {
      const left = await Promise.all(
        [...this.clients.values()].map((client) =>
          client.call<{ containers: readonly unknown[] }>(METHODS.listContainers, {}),
        ),
      );
      return left.every(({ containers }) => containers.length === 0);
    });
  }

  close(): void {
    for (const client of this.clients.values()) client.close();
  }
}

/** Gives each host's containerd images of its engine, where agents use the former. */
export async function copyImages(lab: Lab, hosts: readonly number[], images: readonly string[]): Promise<void> {
  if (lab.runtime === 'docker') return;
  const containerds = new HostContainerds(lab, hosts);
  try {
    await containerds.copy(...images);
  } finally {
    containerds.close();
  }
}
