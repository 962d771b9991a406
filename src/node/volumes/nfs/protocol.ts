/**
 * NFS between nodes. It travels inside requests to the node servers, which authenticate both machines, encrypt, and pass NATs.
 *
 * | request | answer |
 * |---|---|
 * | `POST /skein/v1/nfs/<volume>` | 200 once the node serves the volume; 409 with the reason if it cannot |
 * | `POST /skein/v1/nfs/<volume>/connection` | the same; then the two bodies are one TCP connection to the volume's NFS server |
 *
 * The header {@link TERM_HEADER} changes when the volume has moved.
 */
export const NFS_PATH = '/skein/v1/nfs/';
export const CONNECTION = 'connection';
export const TERM_HEADER = 'skein-volume-term';
