/** A node's hardware, from its kubelet's `/spec`. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useApp } from '../app.js';
import { NODES } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { bytesText } from '../../base/bytes-text.js';
import { Failure } from './failure.js';
import { Facts } from './small.js';

/** A node leaves out what it cannot read. */
interface Spec {
  readonly machine_model?: string;
  readonly cpu_model?: string;
  readonly disk_map?: Readonly<Record<string, { readonly name: string; readonly size: number }>>;
  readonly network_devices?: readonly { readonly name: string; readonly mtu: number }[];
  readonly gpus?: readonly { readonly vendor: string; readonly model: string }[];
}

export function Hardware({ node }: { readonly node: string }): JSX.Element {
  const { api } = useApp();
  const [answer, setAnswer] = useState<{ readonly spec: Spec } | { readonly failure: unknown } | undefined>(undefined);
  useEffect(() => {
    let gone = false;
    void api
      .json<Spec>(`${pathOf(NODES, '', node, 'proxy')}/spec`)
      .then(
        (spec) => ({ spec }),
        (failure: unknown) => ({ failure }),
      )
      .then((result) => gone || setAnswer(result));
    return () => {
      gone = true;
    };
  }, [node]);
  if (!answer) return <div class="empty">Loading …</div>;
  if ('failure' in answer) return <Failure failure={answer.failure} />;
  const { machine_model, cpu_model, disk_map = {}, network_devices = [], gpus = [] } = answer.spec;
  if (cpu_model === undefined) return <div class="empty">This node reports no hardware inventory.</div>;
  const list = (items: readonly string[]) => items.join(', ') || 'none';
  return (
    <Facts
      of={[
        ['Model', machine_model],
        ['CPU', cpu_model],
        ['Disks', list(Object.values(disk_map).map(({ name, size }) => `${name} (${bytesText(size)})`))],
        ['Network', list(network_devices.map(({ name, mtu }) => `${name} (MTU ${mtu})`))],
        ['GPUs', list(gpus.map(({ vendor, model }) => `${vendor} ${model}`))],
      ]}
    />
  );
}
