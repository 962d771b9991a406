/**
 * Pure: finds devices on one node for all unallocated claims of a pod, by a depth-first search over the requests in
 * their order. The first solution wins, so an earlier subrequest beats a later one. The search ends after a fixed
 * number of steps, with the reason.
 */
import { MAX_ALLOCATED_DEVICES } from '../../../api/devices/claims.js';
import { qualify } from '../../../api/devices/selectors.js';
import type { DeviceConstraint, ResourceClaim } from '../../../api/types/resource-v1.js';
import {
  AllocationError,
  GAVE_UP,
  requestsOf,
  SelectorError,
  spend,
  type AllocationContext,
  type Alternative,
  type Candidate,
  type Request,
} from './candidates.js';
import type { Pool, PoolDevice } from './pools.js';

export interface Pick extends Candidate {
  readonly request: Request;
  readonly alternative: Alternative;
}

export type Outcome =
  | { readonly ok: true; readonly picks: readonly Pick[] }
  | { readonly ok: false; readonly reason: string; readonly barsAllNodes?: true };

/** The step limit per node, so that one difficult node leaves steps for the others. */
const MAX_NODE_STEPS = 100_000;
/** Over all claims of a pod; it bounds the depth of the search. */
const MAX_POD_DEVICES = 512;

export function allocate(
  claims: readonly ResourceClaim[],
  devices: readonly PoolDevice[],
  context: AllocationContext,
): Outcome {
  try {
    const requests = claims.flatMap((claim) => requestsOf(claim, devices, context));
    const search = new AllocationSearch(requests, context);
    if (hasEnoughDevices(requests) && search.solve(0)) return { ok: true, picks: search.picks };
    return { ok: false, reason: 'cannot allocate all claims' };
  } catch (error) {
    if (error instanceof SelectorError) return { ok: false, reason: error.message, barsAllNodes: true };
    if (error instanceof AllocationError) return { ok: false, reason: error.message };
    throw error;
  }
}

/** Answers the usual failure, more devices wanted than are free, without trying every order of them. */
function hasEnoughDevices(requests: readonly Request[]): boolean {
  if (requests.some(({ alternatives }) => alternatives.every(({ candidates, count }) => candidates.length < count)))
    return false;
  const isExclusive = ({ request, candidates }: Alternative) =>
    request.adminAccess !== true && !candidates.some(({ device }) => device.spec.allowMultipleAllocations);
  const exclusive = requests.filter(({ alternatives }) => alternatives.every(isExclusive));
  const needed = exclusive.reduce(
    (sum, { alternatives }) => sum + Math.min(...alternatives.map(({ count }) => count)),
    0,
  );
  const free = new Set(
    exclusive.flatMap(({ alternatives }) =>
      alternatives.flatMap(({ candidates }) => candidates.map(({ device }) => device)),
    ),
  );
  return needed <= free.size;
}

/** The value includes its type: `1` and `"1"` differ. */
function attributeOf({ driver, spec: { attributes = {} } }: PoolDevice, name: string): string | undefined {
  const short = name.startsWith(`${driver}/`) ? name.slice(driver.length + 1) : name;
  const key = [name, short].find((one) => Object.hasOwn(attributes, one));
  const [type, value] = Object.entries((key && attributes[key]) || {})[0] ?? [];
  return type && `${type} ${String(value)}`;
}

const isConcerned = ({ requests = [] }: DeviceConstraint, { request, alternative }: Pick) =>
  requests.length === 0 || requests.includes(request.name) || requests.includes(alternative.name);

class AllocationSearch {
  readonly picks: Pick[] = [];
  private steps = 0;
  private readonly countersLeft = new Map<Pool, Map<string, bigint>>();

  constructor(
    private readonly requests: readonly Request[],
    private readonly context: AllocationContext,
  ) {}

  /** Whether the requests from this one on can be served; if so, {@link picks} has their devices. */
  solve(index: number): boolean {
    const request = this.requests[index];
    if (!request) return true;
    const had = this.picks.filter((pick) => pick.request.claim === request.claim).length;
    return request.alternatives.some(
      (alternative) =>
        had + alternative.count <= MAX_ALLOCATED_DEVICES &&
        this.choose(index, request, alternative, 0, alternative.count),
    );
  }

  /** Tries each set of `missing` candidates from `from` on once, whatever its order. */
  private choose(index: number, request: Request, alternative: Alternative, from: number, missing: number): boolean {
    if (missing <= 0) return this.solve(index + 1);
    if (this.picks.length >= MAX_POD_DEVICES)
      throw new AllocationError(`a pod can get at most ${MAX_POD_DEVICES} devices`);
    const { candidates } = alternative;
    for (let at = from; at + missing <= candidates.length; at++) {
      const pick = { ...(candidates[at] as Candidate), request, alternative };
      this.step(1 + (this.picks.length >> 3));
      if (!this.fits(pick) || !this.meetsConstraints(pick)) continue;
      this.picks.push(pick);
      if (this.choose(index, request, alternative, at + 1, missing - 1)) return true;
      this.picks.pop();
    }
    return false;
  }

  private step(count: number): void {
    spend(this.context, count);
    this.steps += count;
    if (this.steps > MAX_NODE_STEPS) throw new AllocationError(GAVE_UP);
  }

  private fits({ device, shares, alternative, request }: Pick): boolean {
    const { usage } = this.context;
    const same = this.picks.filter((pick) => pick.device === device);
    const isShared = device.spec.allowMultipleAllocations === true;
    if (!isShared && same.some((pick) => pick.request.claim === request.claim)) return false;
    if (alternative.request.adminAccess) return true;
    const holders = same.filter((pick) => !pick.alternative.request.adminAccess);
    if (!isShared && holders.length > 0) return false;
    this.step(shares.length + device.consumes.size);
    const hasRoom = shares.every(({ name, amount, whole }, at) => {
      const picked = holders.reduce((sum, pick) => sum + (pick.shares[at]?.amount.nano ?? 0n), 0n);
      return usage.consumed(device.id, qualify(device.driver, name)) + picked + amount.nano <= whole.nano;
    });
    // A shared device takes its counters once.
    return hasRoom && (holders.length > 0 || usage.isAllocated(device.id) || this.hasCounters(device));
  }

  private hasCounters({ pool, consumes }: PoolDevice): boolean {
    if (consumes.size === 0) return true;
    const left = this.countersOf(pool);
    const picked = new Set(
      this.picks.filter((pick) => !pick.alternative.request.adminAccess).map((pick) => pick.device),
    );
    const others = [...picked].filter((other) => other.pool === pool && !this.context.usage.isAllocated(other.id));
    return [...consumes].every(
      ([key, amount]) =>
        others.reduce((sum, other) => sum + (other.consumes.get(key) ?? 0n), amount) <= (left.get(key) ?? 0n),
    );
  }

  /** What the allocated devices leave, also those that other nodes reach. */
  private countersOf(pool: Pool): ReadonlyMap<string, bigint> {
    let left = this.countersLeft.get(pool);
    if (left) return left;
    this.countersLeft.set(pool, (left = new Map(pool.counters)));
    for (const { id, consumes } of pool.devices) {
      if (!this.context.usage.isAllocated(id)) continue;
      for (const [key, amount] of consumes) left.set(key, (left.get(key) ?? 0n) - amount);
    }
    return left;
  }

  private meetsConstraints(pick: Pick): boolean {
    const { claim } = pick.request;
    return (claim.spec?.devices?.constraints ?? []).every((constraint) => {
      this.step(constraint.requests?.length ?? 0);
      if (!isConcerned(constraint, pick)) return true;
      const name = constraint.matchAttribute ?? constraint.distinctAttribute ?? '';
      const value = attributeOf(pick.device, name);
      const others = this.picks.filter((other) => other.request.claim === claim && isConcerned(constraint, other));
      this.step(others.length);
      const mustMatch = constraint.matchAttribute !== undefined;
      return value !== undefined && others.every((other) => (attributeOf(other.device, name) === value) === mustMatch);
    });
  }
}
