/**
 * The Noise handshakes that a node offers. `/noise` is bound to the secret that the peer uses. While that secret is
 * being replaced, peers switch at different times, so they prefer a second protocol that is bound to the new one.
 */
import type { ConnectionEncrypter } from '@libp2p/interface';
import { noise, type NoiseComponents } from '@libp2p/noise';
import { batchedSends } from './batched-sends.js';
import { meshKeysOf, type MeshSecret } from './identity.js';

export const encrypterOf = (secret: MeshSecret) => batchedSends(noise({ prologueBytes: meshKeysOf(secret).prologue }));

/**
 * Replaces the encrypters for new connections. `components` are those of a node that was created with
 * {@link encrypterOf}.
 */
export function replaceEncrypters(components: NoiseComponents, active: MeshSecret, next: MeshSecret | undefined): void {
  // The upgrader's own map, whose order is the order of preference.
  const offered: Map<string, ConnectionEncrypter> = components.upgrader.getConnectionEncrypters();
  offered.clear();
  if (next) offered.set(`/skein/noise/${meshKeysOf(next).tag}`, encrypterOf(next)(components));
  const usual = encrypterOf(active)(components);
  offered.set(usual.protocol, usual);
}
