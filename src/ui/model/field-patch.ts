/** Sets one field of an object, by its path as conflicts name it: `spec.containers[name=app].image`. */

export interface PatchStep {
  readonly op: 'add' | 'replace' | 'remove';
  readonly path: string;
  readonly value?: unknown;
}

function stepsOf(path: string): string[] {
  return [...path.matchAll(/\[([^\]]*)\]?|([^.[\]]+)/g)].map(([, bracket, plain]) => bracket ?? plain ?? '');
}

const escaped = (step: string) => step.replaceAll('~', '~0').replaceAll('/', '~1');

/** Where a step leads: of an entry of a list that is known by its key (`name=app`), its place in the list. */
function placeIn(value: unknown, step: string): string | undefined {
  if (!Array.isArray(value)) return step;
  if (/^\d+$/.test(step)) return step;
  const wanted = step.split(',').map((part) => part.split('=') as [string, string]);
  const index = value.findIndex((entry: Record<string, unknown>) =>
    wanted.every(([key, text]) => String(entry[key]) === text),
  );
  return index < 0 ? undefined : String(index);
}

/**
 * A JSON patch, with the objects that are missing on the way; undefined when an entry of a list on the way is not
 * there.
 */
export function fieldPatch(live: unknown, path: string, value: unknown): PatchStep[] | undefined {
  const patch: PatchStep[] = [];
  let at: unknown = live;
  let pointer = '';
  const steps = stepsOf(path);
  for (const [i, step] of steps.entries()) {
    const place = placeIn(at, step);
    if (place === undefined) return undefined;
    pointer += `/${escaped(place)}`;
    const next = (at as Record<string, unknown> | undefined)?.[place];
    if (i === steps.length - 1) {
      if (value !== undefined) patch.push({ op: 'add', path: pointer, value });
      else if (next !== undefined) patch.push({ op: 'remove', path: pointer });
      return patch.map((one) => (Array.isArray(at) && one.op === 'add' ? { ...one, op: 'replace' } : one));
    }
    if (next === undefined) patch.push({ op: 'add', path: pointer, value: {} });
    at = next ?? {};
  }
  return undefined;
}

/** Undefined if the object lacks the field. */
export const fieldValue = (live: unknown, path: string): unknown =>
  stepsOf(path).reduce<unknown>((at, step) => {
    const place = placeIn(at, step);
    return place !== undefined && Object.hasOwn(at ?? {}, place) ? Reflect.get(at as object, place) : undefined;
  }, live);
