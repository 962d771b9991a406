/**
 * Finds the fields of an object that a Kubernetes release does not accept: those of gates that are off, and those it
 * lacks.
 */
import { isRecord } from '../../base/is-record.js';
import { addedIn } from '../schema/releases.js';
import type { ObjectNode, SchemaNode } from '../schema/schema.js';
import { FEATURE_GATES } from './gates.js';

export interface GatedField {
  readonly holder: Record<string, unknown>;
  readonly name: string;
  /** `spec.containers[0].resizePolicy` */
  readonly path: string;
  /** The gate's name, or the field's own where it has no gate. */
  readonly feature: string;
  /** The release from which it is accepted; infinite if none is served. */
  readonly since: number;
}

/** The part of a schema that leads to such fields. Lists are passed through. */
interface Plan {
  readonly gated: readonly Pick<GatedField, 'name' | 'feature' | 'since'>[];
  readonly below: readonly (readonly [name: string, plan: Plan, isMap: boolean])[];
}

const GATE_OF_FIELD = new Map<string, Pick<GatedField, 'feature' | 'since'>>(
  Object.entries(FEATURE_GATES).flatMap(([feature, { since, fields }]) =>
    fields.map((field) => [`io.k8s.api.${field}`, { feature, since }] as const),
  ),
);

const plans = new Map<number, Map<ObjectNode, Plan | undefined>>();

function structIn(node: SchemaNode): ObjectNode | undefined {
  if (node.kind === 'list') return structIn(node.items);
  if (node.kind === 'map') return structIn(node.values);
  return node.kind === 'object' ? node : undefined;
}

function planOf(node: ObjectNode, minor: number): Plan | undefined {
  let known = plans.get(minor);
  if (!known) plans.set(minor, (known = new Map<ObjectNode, Plan | undefined>()));
  if (known.has(node)) return known.get(node);
  // Ends the recursion of types that contain themselves, none of which has a gated field.
  known.set(node, undefined);
  const gated: Plan['gated'][number][] = [];
  const below: Plan['below'][number][] = [];
  for (const [name, field] of node.fields) {
    const full = `${node.name}.${name}`;
    const gate = GATE_OF_FIELD.get(full) ?? { feature: full, since: addedIn(full) };
    const struct = structIn(field.node);
    const plan = gate.since <= minor && struct && planOf(struct, minor);
    if (gate.since > minor) gated.push({ name, ...gate });
    else if (plan) below.push([name, plan, field.node.kind === 'map']);
  }
  const plan = gated.length + below.length > 0 ? { gated, below } : undefined;
  known.set(node, plan);
  return plan;
}

function collect(value: unknown, plan: Plan, steps: (string | number)[], found: GatedField[]): void {
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) collectAt(value[index], index, plan, steps, found);
    return;
  }
  if (!isRecord(value)) return;
  for (const gate of plan.gated) {
    if (value[gate.name] === undefined) continue;
    const path = [...steps, gate.name].map((step) => (typeof step === 'number' ? `[${step}]` : `.${step}`)).join('');
    found.push({ ...gate, holder: value, path: path.slice(1) });
  }
  for (const [name, inner, isMap] of plan.below) {
    const child = value[name];
    if (child !== undefined)
      collectAt(isMap && isRecord(child) ? Object.values(child) : child, name, inner, steps, found);
  }
}

function collectAt(value: unknown, step: string | number, plan: Plan, steps: (string | number)[], found: GatedField[]) {
  steps.push(step);
  collect(value, plan, steps, found);
  steps.pop();
}

/** `schema` must be of a built-in kind: what is worked out for it is kept. */
export function gatedFieldsOf(schema: ObjectNode, object: unknown, minor: number): readonly GatedField[] {
  const plan = planOf(schema, minor);
  const found: GatedField[] = [];
  if (plan) collect(object, plan, [], found);
  return found;
}
