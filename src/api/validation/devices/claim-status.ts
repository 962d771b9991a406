/** Rules of the status of a ResourceClaim. */
import { isIP } from 'node:net';
import { deviceIdOf, MAX_ALLOCATED_DEVICES, MAX_RESERVATIONS } from '../../devices/claims.js';
import { dns1123Label, qualifiedName } from '../../names.js';
import { semanticEqual } from '../../strategy/equality.js';
import type { Condition } from '../../types/meta-v1.js';
import type * as resource from '../../types/resource-v1.js';
import type { FieldErrors } from '../field-errors.js';
import { validateNodeSelector } from '../node-selector.js';
import type { Sent } from '../sent.js';
import { MAX_ENTRIES, requestNamesOf, validateConfiguration, validateRequestName } from './claims.js';
import {
  validateBindingConditions,
  validateDriverName,
  validateJsonObject,
  validateList,
  validatePoolName,
} from './parts.js';

const MAX_CONDITIONS = 8;
const MAX_REASON = 1_024;
const MAX_MESSAGE = 32_768;
const MAX_ADDRESSES = 16;
const MAX_INTERFACE_NAME = 256;
const MAX_HARDWARE_ADDRESS = 128;

type Claim = Sent<resource.ResourceClaim>;
type DeviceName = Pick<Sent<resource.AllocatedDeviceStatus>, 'driver' | 'pool' | 'device' | 'shareID'>;

/** One allocation of one device. */
export const shareIdOf = ({ driver = '', pool = '', device = '', shareID }: DeviceName): string =>
  deviceIdOf({ driver, pool, device }) + (shareID === undefined ? '' : `/${shareID}`);

function validateDeviceName(errors: FieldErrors, at: string, { driver, pool, device = '', shareID }: DeviceName): void {
  validateDriverName(errors, `${at}.driver`, driver);
  validatePoolName(errors, `${at}.pool`, pool);
  errors.check(`${at}.device`, device, dns1123Label);
  if (shareID === undefined || /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(shareID)) return;
  errors.invalid(`${at}.shareID`, shareID, 'must be a lowercase UUID in 8-4-4-4-12 format');
}

function validateAllocation(
  errors: FieldErrors,
  allocation: Sent<resource.AllocationResult>,
  names: ReadonlySet<string>,
) {
  const at = 'status.allocation';
  const { results, config } = allocation.devices ?? {};
  validateList(errors, `${at}.devices.results`, results, MAX_ALLOCATED_DEVICES, (field, result) => {
    validateRequestName(errors, `${field}.request`, result.request ?? '', names);
    validateDeviceName(errors, field, result);
    validateBindingConditions(errors, field, result);
  });
  validateList(errors, `${at}.devices.config`, config, 2 * MAX_ENTRIES, (field, one) => {
    errors.requiredOneOf(`${field}.source`, one.source, ['FromClaim', 'FromClass']);
    validateConfiguration(errors, field, one, names);
  });
  if (allocation.nodeSelector) validateNodeSelector(errors, `${at}.nodeSelector`, allocation.nodeSelector);
}

function validateCondition(errors: FieldErrors, at: string, condition: Sent<Condition>): void {
  const { type = '', status = '', reason, message = '' } = condition;
  errors.check(`${at}.type`, type, qualifiedName);
  errors.oneOf(`${at}.status`, status, ['False', 'True', 'Unknown']);
  errors.nonNegative(`${at}.observedGeneration`, condition.observedGeneration);
  errors.present(`${at}.lastTransitionTime`, condition.lastTransitionTime ?? undefined, 'must be set');
  if (message.length > MAX_MESSAGE) errors.tooLong(`${at}.message`, MAX_MESSAGE);
  if (!errors.present(`${at}.reason`, reason, 'must be set')) return;
  if (reason.length > MAX_REASON) errors.tooLong(`${at}.reason`, MAX_REASON);
  if (/^[a-z][\w,:]*$/i.test(reason) && /\w/.test(reason.slice(-1))) return;
  errors.invalid(
    `${at}.reason`,
    reason,
    "must start with a letter, consist of letters, digits and '_,:', and not end with ',' or ':'",
  );
}

function validateNetworkData(errors: FieldErrors, at: string, data: Sent<resource.NetworkDeviceData>): void {
  const { interfaceName = '', hardwareAddress = '', ips } = data;
  if (interfaceName.length > MAX_INTERFACE_NAME) errors.tooLong(`${at}.interfaceName`, MAX_INTERFACE_NAME);
  if (hardwareAddress.length > MAX_HARDWARE_ADDRESS) errors.tooLong(`${at}.hardwareAddress`, MAX_HARDWARE_ADDRESS);
  const check = (field: string, text: string) => {
    const [address = '', bits = '', more] = text.split('/', 3);
    const family = address.includes('%') ? 0 : isIP(address);
    const fits = /^(?:0|[1-9]\d{0,2})$/.test(bits) && Number(bits) <= (family === 4 ? 32 : 128);
    if (family !== 0 && fits && more === undefined) return;
    errors.invalid(field, text, 'must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)');
  };
  validateList(errors, `${at}.ips`, ips, MAX_ADDRESSES, check, String);
}

export function validateResourceClaimStatus(
  errors: FieldErrors,
  { metadata, spec, status = {} }: Claim,
  old: Claim,
): void {
  const { allocation, reservedFor = [], devices } = status;
  const consumer = (at: string, one: Sent<resource.ResourceClaimConsumerReference>) => {
    for (const field of ['resource', 'name', 'uid'] as const) errors.present(`${at}.${field}`, one[field]);
  };
  validateList(errors, 'status.reservedFor', reservedFor, MAX_RESERVATIONS, consumer, ({ uid }) => uid);
  const allocated = new Set((allocation?.devices?.results ?? []).map(shareIdOf));
  const device = (at: string, one: Sent<resource.AllocatedDeviceStatus>) => {
    const { conditions = [], data, networkData } = one;
    validateDeviceName(errors, at, one);
    if (!allocated.has(shareIdOf(one))) errors.invalid(at, shareIdOf(one), 'must be an allocated device in the claim');
    const condition = (field: string, each: Sent<Condition>) => validateCondition(errors, field, each);
    validateList(errors, `${at}.conditions`, conditions, MAX_CONDITIONS, condition, ({ type }) => type);
    if (data !== undefined && data !== null) validateJsonObject(errors, `${at}.data`, data);
    if (networkData) validateNetworkData(errors, `${at}.networkData`, networkData);
  };
  validateList(errors, 'status.devices', devices, Infinity, device, shareIdOf);
  const before = new Set((old.status?.reservedFor ?? []).map(({ uid }) => uid));
  if (reservedFor.length > 0 && !allocation) {
    errors.forbidden('status.reservedFor', 'may not be specified when `allocated` is not set');
  } else if (metadata?.deletionTimestamp && reservedFor.some(({ uid }) => !before.has(uid))) {
    const detail = 'new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set';
    errors.forbidden('status.reservedFor', detail);
  }
  if (!allocation) return;
  if (!old.status?.allocation) validateAllocation(errors, allocation, requestNamesOf(spec));
  else if (!semanticEqual(allocation, old.status.allocation)) errors.immutable('status.allocation', allocation);
}
