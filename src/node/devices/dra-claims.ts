/**
 * Has drivers prepare the ResourceClaims of pods, once for each claim and boot, and unprepare them after their last
 * pod. A claim is on the disk before a driver hears of it, so whatever may have been prepared is unprepared. A device
 * is not prepared for a second claim while the first still has it.
 */
import { errorText } from '../../base/log.js';
import { sameJson } from '../../base/same-json.js';
import type { Stored } from '../../api/object.js';
import {
  claimNamesOf,
  claimsOfContainer,
  deviceIdOf,
  foreignClaimText,
  isReservedFor,
} from '../../api/devices/claims.js';
import { RESOURCECLAIMS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { DeviceError } from '../kubelet/pod-devices.js';
import type { DraDrivers } from './dra-drivers.js';
import type { ClaimedDevice, HeldClaim, Ledger, PreparedDevice } from './ledger.js';
import { Turns } from './turns.js';

interface Deps {
  readonly client: Pick<Client, 'get'>;
  readonly ledger: Ledger;
  readonly drivers: Pick<DraDrivers, 'has' | 'prepare' | 'unprepare'>;
  readonly bootId: string;
}

/** What one entry of a container's `resources.claims` resolves to. */
export interface ContainerClaim {
  /** The name in `allocatedResourcesStatus`. */
  readonly statusName: string;
  readonly claim: HeldClaim;
  readonly devices: readonly ClaimedDevice[];
  readonly prepared: readonly PreparedDevice[];
}

const withoutSubrequest = (request: string) => request.split('/')[0] ?? '';
const driversOf = ({ devices }: HeldClaim) => new Set(devices.map(({ driver }) => driver));

export class DraClaims {
  private readonly turns = new Turns();

  constructor(private readonly deps: Deps) {}

  async prepare(pod: Stored<Pod>): Promise<void> {
    for (const { name, reference, isGenerated } of claimNamesOf(pod)) {
      try {
        if (name === undefined) throw new Error('it has not been created yet');
        await this.turns.run(`${pod.metadata.namespace}/${name}`, () => this.prepareClaim(pod, name, isGenerated));
      } catch (error) {
        const text = `Failed to prepare dynamic resources: ResourceClaim ${name ?? reference}: ${errorText(error)}`;
        throw new DeviceError('FailedPrepareDynamicResources', text, { cause: error });
      }
    }
  }

  ofContainer(pod: Stored<Pod>, container: string): ContainerClaim[] {
    return claimsOfContainer(pod, container).flatMap(({ name, request, statusName }) => {
      const claim = this.heldBy(pod, name);
      if (!claim) return [];
      const isWanted = (one: string) => request === undefined || withoutSubrequest(one) === request;
      return {
        statusName,
        claim,
        devices: claim.devices.filter((device) => isWanted(device.request)),
        prepared:
          claim.prepared?.devices.filter(({ requests }) => requests.length === 0 || requests.some(isWanted)) ?? [],
      };
    });
  }

  async release(uid: string): Promise<void> {
    const { ledger, drivers } = this.deps;
    for (const { namespace, name, uid: claimUid } of ledger.claims.filter(({ pods }) => pods.includes(uid))) {
      await this.turns.run(`${namespace}/${name}`, async () => {
        const claim = ledger.claims.find((one) => one.uid === claimUid);
        if (!claim) return;
        const pods = claim.pods.filter((pod) => pod !== uid);
        if (pods.length > 0) return this.write({ ...claim, pods });
        // If only some drivers answer, the next pod of the claim must not take it for prepared.
        await this.write({ ...claim, prepared: undefined });
        for (const driver of driversOf(claim)) await drivers.unprepare(driver, claim);
        ledger.claims = ledger.claims.filter((one) => one.uid !== claimUid);
        await ledger.save();
      });
    }
  }

  private heldBy({ metadata }: Stored<Pod>, name: string): HeldClaim | undefined {
    return this.deps.ledger.claims.find((one) => one.name === name && one.pods.includes(metadata.uid));
  }

  private async prepareClaim(pod: Stored<Pod>, name: string, isGenerated: boolean): Promise<void> {
    const { drivers, bootId } = this.deps;
    const claim = this.heldBy(pod, name) ?? (await this.take(pod, name, isGenerated));
    await this.write(claim);
    if (claim.prepared?.bootId === bootId) return;
    const devices: PreparedDevice[] = [];
    for (const driver of driversOf(claim)) devices.push(...(await drivers.prepare(driver, claim)));
    await this.write({ ...claim, prepared: { devices, bootId } });
  }

  private async take(pod: Stored<Pod>, name: string, isGenerated: boolean): Promise<HeldClaim> {
    const { client, drivers, ledger } = this.deps;
    const { namespace, uid: podUid } = pod.metadata;
    const claim = await client.get(RESOURCECLAIMS, namespace, name);
    const foreign = isGenerated ? foreignClaimText(pod, claim) : undefined;
    if (foreign) throw new Error(foreign);
    if (!claim.status?.allocation || !isReservedFor(claim, pod)) throw new Error('it is not reserved for this pod');
    const { uid } = claim.metadata;
    const devices = (claim.status.allocation.devices?.results ?? []).map(
      ({ driver, pool, device, request, adminAccess, shareID }): ClaimedDevice => ({
        driver,
        pool,
        device,
        request: withoutSubrequest(request),
        isShared: adminAccess === true || shareID !== undefined,
      }),
    );
    const known = ledger.claims.find((one) => one.uid === uid);
    if (known && !sameJson(known.devices, devices)) throw new Error('its earlier allocation is still in use');
    // Only its driver can release a recorded claim, so a driver that never comes would keep the pod from being deleted.
    const absent = known ? undefined : devices.find(({ driver }) => !drivers.has(driver));
    if (absent) throw new Error(`DRA driver ${absent.driver} is not registered`);
    const exclusive = new Set(devices.filter(({ isShared }) => !isShared).map(deviceIdOf));
    for (const other of ledger.claims) {
      const device = other.devices.find((one) => !one.isShared && exclusive.has(deviceIdOf(one)));
      if (device && other !== known) throw new Error(`device ${deviceIdOf(device)} is still in use by another claim`);
    }
    const taken = known
      ? { ...known, pods: [...known.pods, podUid] }
      : { uid, namespace, name, pods: [podUid], devices };
    this.put(taken);
    return taken;
  }

  private put(claim: HeldClaim): void {
    const { ledger } = this.deps;
    if (!ledger.claims.includes(claim))
      ledger.claims = [...ledger.claims.filter(({ uid }) => uid !== claim.uid), claim];
  }

  private write(claim: HeldClaim): Promise<void> {
    this.put(claim);
    return this.deps.ledger.save();
  }
}
