/** The emitters for the programs that configure the kernel's network. */
import { createEmitter, type Emitted } from './emitter.js';

/** Input of `iptables-restore`. */
export type Iptables = Emitted<'iptables'>;
export const ipt = createEmitter<'iptables'>();

/** The `comment` match holds 255 characters. */
export const iptablesComment = (text: string): Iptables => ipt`-m comment --comment ${ipt.string(text, 255)}`;

/** Input of `nft -f`. */
export type Nftables = Emitted<'nftables'>;
export const nft = createEmitter<'nftables'>();

/** Commands of `ip` and `bridge`, as for `-batch`. */
export type Iproute = Emitted<'iproute'>;
export const iproute = createEmitter<'iproute'>();
