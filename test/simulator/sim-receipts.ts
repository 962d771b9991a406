/** Receipts of volume Leases in memory. A disk image is a copy of the map. */
import type { Receipt, ReceiptStore } from '../../src/volumes/replicated/receipts.js';

export const memoryReceipts = (receipts = new Map<string, Receipt>()): ReceiptStore => ({
  read: (volume) => Promise.resolve(receipts.get(volume)),
  write: (volume, receipt) => {
    if (receipt) receipts.set(volume, receipt);
    else receipts.delete(volume);
    return Promise.resolve();
  },
});
