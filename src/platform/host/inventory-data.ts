/** What the inventory process reports. Sizes are in bytes. It has no serial numbers and no IP addresses. */
export interface Inventory {
  readonly system: { readonly model: string; readonly virtual: boolean; readonly os: string };
  readonly cpu: {
    readonly vendor: string;
    readonly model: string;
    readonly threads: number;
    readonly cores: number;
    readonly sockets: number;
  };
  readonly disks: readonly { readonly name: string; readonly size: number; readonly model: string }[];
  readonly fileSystems: readonly { readonly device: string; readonly type: string; readonly size: number }[];
  /** `speed` is in Mbit/s; 0 where the driver does not report it. */
  readonly interfaces: readonly { readonly name: string; readonly mtu: number; readonly speed: number }[];
  readonly gpus: readonly { readonly vendor: string; readonly model: string; readonly memory: number }[];
}
