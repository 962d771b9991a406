/** The hardware summary that `skein check` prints. */
import type { Inventory } from '../../platform/host/inventory-data.js';

const gibibytes = (bytes: number) => `${Math.round(bytes / 2 ** 30)} GiB`;

export function inventoryText({ system, cpu, disks, interfaces, gpus }: Inventory): string {
  const rows = {
    System: [system.os, system.model, system.virtual ? 'virtual' : ''],
    CPU: [cpu.model, `${cpu.cores} cores`, `${cpu.threads} threads`],
    Disks: disks.map(({ name, size }) => `${name} (${gibibytes(size)})`),
    Network: interfaces.map(({ name, mtu, speed }) => `${name} (MTU ${mtu}${speed > 0 ? `, ${speed} Mbit/s` : ''})`),
    GPUs: gpus.map(({ vendor, model }) => `${vendor} ${model}`),
  };
  return Object.entries(rows)
    .map(([title, parts]) => `${title.padEnd(9)}${parts.filter(Boolean).join(', ') || 'none'}\n`)
    .join('');
}
