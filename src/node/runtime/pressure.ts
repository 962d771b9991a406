/** Pressure stall information (PSI) of the machine or of a cgroup v2, in the form of `/stats/summary`. */
import { readFile } from 'node:fs/promises';

export interface Stall {
  /** Microseconds. */
  readonly total: number;
  /** Percent of the last 10, 60 and 300 seconds. */
  readonly avg10: number;
  readonly avg60: number;
  readonly avg300: number;
}

export interface Pressure {
  readonly full: Stall;
  readonly some: Stall;
}

export type Pressures = Readonly<Record<'cpu' | 'memory' | 'io', Pressure | undefined>>;

function parse(text: string): Pressure | undefined {
  if (!text.startsWith('some ')) return undefined;
  const stall = (kind: string): Stall => {
    const words =
      text
        .split('\n')
        .find((line) => line.startsWith(kind))
        ?.split(' ') ?? [];
    const of = (name: string) => Number(words.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1) ?? 0);
    return { total: of('total'), avg10: of('avg10'), avg60: of('avg60'), avg300: of('avg300') };
  };
  return { full: stall('full'), some: stall('some') };
}

/** Each is undefined where the kernel has no PSI. */
export async function readPressures(pathOf: (resource: string) => string): Promise<Pressures> {
  const read = (resource: string) => readFile(pathOf(resource), 'utf8').then(parse, () => undefined);
  const [cpu, memory, io] = await Promise.all(['cpu', 'memory', 'io'].map(read));
  return { cpu, memory, io };
}
