/**
 * Stops an installation or upgrade after which this machine would exchange no pod traffic with another, because one of
 * the two cannot encrypt. A machine that is alone has nothing to encrypt.
 */
import { join } from 'node:path';
import { silentLogger } from '../base/log.js';
import type { RouteMode } from '../node/network/model.js';
import { lackOfWireguard, obstacleOf } from '../node/network/paths/policy.js';
import { SavedPaths, type SavedPath } from '../node/network/paths/saved-paths.js';
import { hasWireguard } from '../node/network/wireguard/device.js';
import type { Command } from '../platform/host/command.js';

export interface EncryptionFacts {
  readonly podNetwork: RouteMode;
  readonly hasWireguard: boolean;
  readonly isJoining: boolean;
  /** What the agent last knew of the other nodes. */
  readonly paths: readonly Pick<SavedPath, 'node' | 'says' | 'path'>[];
}

const PLAIN = 'or choose plain routes with the setting podNetwork (docs/install/network.md)';

/** One line with the cause and the ways on; undefined if nothing would be cut off. Pure. */
export function judgeEncryption({ podNetwork, hasWireguard, isJoining, paths }: EncryptionFacts): string | undefined {
  const ending = paths.filter(({ path }) =>
    podNetwork === 'wireguard' ? path === 'direct' || path === 'vxlan' : podNetwork === 'auto' && path === 'vxlan',
  );
  const isNeeded = ending.length > 0 || (isJoining && podNetwork === 'wireguard');
  const [obstacle] = [
    ...(isNeeded && !hasWireguard ? [lackOfWireguard('this machine')] : []),
    ...ending.flatMap(({ node, says }) =>
      says === undefined || says === 'removed' ? [] : (obstacleOf(node, says) ?? []),
    ),
  ];
  return obstacle && `pod traffic between machines must be encrypted, but ${obstacle}. Fix that, ${PLAIN}`;
}

export async function encryptionProblem(
  command: Command,
  { dataDir, podNetwork }: { readonly dataDir: string; readonly podNetwork: RouteMode },
  isJoining: boolean,
): Promise<string | undefined> {
  const paths = [...(await new SavedPaths(join(dataDir, 'network/paths.json'), silentLogger).load()).values()];
  if (paths.length === 0 && !isJoining) return undefined;
  return judgeEncryption({ podNetwork, hasWireguard: await hasWireguard(command), isJoining, paths });
}
