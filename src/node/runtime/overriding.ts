import type { Runtime } from './runtime.js';

/** The runtime with some of its methods replaced. */
export const overriding = (runtime: Runtime, own: Partial<Runtime>): Runtime =>
  new Proxy(runtime, {
    get(target, key) {
      const value: unknown = Reflect.get(key in own ? own : target, key);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });

/** A runtime whose commands start when `gate` lets them. */
export const withExecGate = (
  runtime: Runtime,
  gate: { exec<T>(container: string, run: () => Promise<T>): Promise<T> },
): Runtime => overriding(runtime, { exec: (id, options) => gate.exec(id, () => runtime.exec(id, options)) });
