/** The process that `inventory.ts` starts: sends one {@link Inventory} to its parent and exits. */
import { blockDevices, cpu, fsSize, gpu, networkInterfaces, osInfo, system } from 'systeminformation/linux';
import type { Inventory } from './inventory-data.js';

const [machine, os, processor, devices, mounts, links, cards] = await Promise.all([
  system(),
  osInfo(),
  cpu(),
  blockDevices(),
  fsSize([]),
  networkInterfaces(),
  gpu(),
]);
const joined = (...parts: (string | undefined)[]) => parts.filter(Boolean).join(' ');

const inventory: Inventory = {
  system: {
    model: joined(machine.manufacturer, machine.model),
    virtual: machine.virtual,
    os: joined(os.distro, os.release),
  },
  cpu: {
    vendor: processor.vendor,
    model: joined(processor.manufacturer, processor.brand),
    threads: processor.cores,
    cores: processor.physicalCores,
    sockets: processor.processors,
  },
  disks: devices
    .filter(({ type, size }) => type === 'disk' && size > 0)
    .map(({ name, size, model }) => ({ name, size, model })),
  fileSystems: mounts
    .filter(({ fs }) => fs.startsWith('/dev/'))
    .map(({ fs, type, size }) => ({ device: fs, type, size })),
  interfaces: [links]
    .flat()
    .filter(({ internal, virtual }) => !internal && !virtual)
    .map(({ iface, mtu, speed }) => ({ name: iface, mtu: mtu ?? 0, speed: Math.max(0, speed ?? 0) })),
  gpus: cards.map(({ vendor, model, vram }) => ({ vendor, model, memory: (vram ?? 0) * 2 ** 20 })),
};
process.send?.(inventory, () => process.exit(0));
