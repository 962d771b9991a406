/** The kubelet's `/spec`: cAdvisor's MachineInfo, and beside it `cpu_model`, `machine_model` and `gpus`. */
import type { Inventory } from '../../../platform/host/inventory-data.js';
import type { MachineFacts } from '../../../platform/host/machine-facts.js';

export function machineSpec(facts: Omit<MachineFacts, 'pressure'>, inventory: Inventory | undefined): object {
  return {
    num_cores: facts.cpus,
    memory_capacity: facts.memoryBytes,
    machine_id: facts.machineId,
    system_uuid: facts.systemUuid,
    boot_id: facts.bootId,
    ...(inventory && {
      vendor_id: inventory.cpu.vendor,
      num_physical_cores: inventory.cpu.cores,
      num_sockets: inventory.cpu.sockets,
      filesystems: inventory.fileSystems.map(({ device, size }) => ({ device, capacity: size, type: 'vfs' })),
      disk_map: Object.fromEntries(inventory.disks.map((disk) => [disk.name, disk])),
      network_devices: inventory.interfaces,
      cpu_model: inventory.cpu.model,
      machine_model: inventory.system.model,
      gpus: inventory.gpus,
    }),
  };
}
