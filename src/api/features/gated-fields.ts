/** Finds the fields of an object whose feature gates are off. */
import { isRecord } from '../../base/is-record.js';
import type { ObjectNode, SchemaNode } from '../schema/schema.js';
import { DISABLED_GATES } from './gates.js';

export interface GatedField {
  readonly holder: Record<string, unknown>;
  readonly name: string;
  /** Whether it lies below the object's `status`. */
  readonly isStatus: boolean;
  /** The gate's name. */
  readonly feature: string;
}

/** The part of a schema that leads to such fields. Lists are passed through. */
interface Plan {
  readonly gated: readonly Pick<GatedField, 'name' | 'feature'>[];
  readonly below: readonly (readonly [name: string, plan: Plan, isMap: boolean])[];
}

const GATE_OF_FIELD = new Map<string, string>(
  Object.entries(DISABLED_GATES).flatMap(([feature, fields]) =>
    fields.map((field) => [`io.k8s.api.${field}`, feature] as const),
  ),
);

const plans = new Map<ObjectNode, Plan | undefined>();

function structIn(node: SchemaNode): ObjectNode | undefined {
  if (node.kind === 'list') return structIn(node.items);
  if (node.kind === 'map') return structIn(node.values);
  return node.kind === 'object' ? node : undefined;
}

function planOf(node: ObjectNode): Plan | undefined {
  if (plans.has(node)) return plans.get(node);
  // Ends the recursion of types that contain themselves, none of which has a gated field.
  plans.set(node, undefined);
  const gated: Plan['gated'][number][] = [];
  const below: Plan['below'][number][] = [];
  for (const [name, field] of node.fields) {
    const feature = GATE_OF_FIELD.get(`${node.name}.${name}`);
    const struct = structIn(field.node);
    const plan = feature === undefined && struct && planOf(struct);
    if (feature !== undefined) gated.push({ name, feature });
    else if (plan) below.push([name, plan, field.node.kind === 'map']);
  }
  const plan = gated.length + below.length > 0 ? { gated, below } : undefined;
  plans.set(node, plan);
  return plan;
}

/** `isStatus` is undefined at the top of the object. */
function collect(value: unknown, plan: Plan, found: GatedField[], isStatus?: boolean): void {
  if (Array.isArray(value)) {
    for (const item of value) collect(item, plan, found, isStatus);
    return;
  }
  if (!isRecord(value)) return;
  for (const gate of plan.gated) {
    if (value[gate.name] !== undefined) found.push({ ...gate, holder: value, isStatus: isStatus === true });
  }
  for (const [name, inner, isMap] of plan.below) {
    const child = value[name];
    collect(isMap && isRecord(child) ? Object.values(child) : child, inner, found, isStatus ?? name === 'status');
  }
}

/** `schema` must be of a built-in kind: what is worked out for it is kept. */
export function gatedFieldsOf(schema: ObjectNode, object: unknown): readonly GatedField[] {
  const plan = planOf(schema);
  const found: GatedField[] = [];
  if (plan) collect(object, plan, found);
  return found;
}
