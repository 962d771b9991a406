/** What a container is given with its devices, in terms that each runtime applies or refuses. */

/** A device node. What is left out is read from the node at `hostPath`. */
export interface DeviceNode {
  readonly hostPath: string;
  readonly containerPath: string;
  /** Any of `r`, `w` and `m`, as the device cgroup takes them; empty for a node that cannot be opened. */
  readonly permissions: string;
  readonly type?: 'b' | 'c' | 'u' | 'p' | undefined;
  readonly major?: number | undefined;
  readonly minor?: number | undefined;
  readonly fileMode?: number | undefined;
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
}

/** A mount as the OCI runtime specification has it. */
export interface OciMount {
  readonly source: string;
  readonly destination: string;
  readonly type?: string | undefined;
  readonly options: readonly string[];
}

export const HOOK_STAGES = [
  'prestart',
  'createRuntime',
  'createContainer',
  'startContainer',
  'poststart',
  'poststop',
] as const;

export interface OciHook {
  readonly stage: (typeof HOOK_STAGES)[number];
  readonly path: string;
  readonly args?: readonly string[] | undefined;
  readonly env?: readonly string[] | undefined;
  /** Seconds. */
  readonly timeout?: number | undefined;
}

/** What CDI files say of a container's devices. Their variables and groups are in the container's own. */
export interface CdiGrant {
  /** Qualified names, for an engine that reads the files itself. */
  readonly names: readonly string[];
  readonly nodes: readonly DeviceNode[];
  readonly mounts: readonly OciMount[];
  readonly hooks: readonly OciHook[];
}

export interface DeviceGrants {
  /** From device plugins and the agent's settings. */
  readonly nodes: readonly DeviceNode[];
  /** From device plugins, for the OCI runtime and its hooks. */
  readonly annotations: Readonly<Record<string, string>>;
  readonly cdi: CdiGrant;
}
