/** Paths on a node's kubelet port by which its peers keep the data of protected namespaces. Each is followed by an operation. */
export const LINKED_VOLUMES_PATH = '/skein/v1/linked-volumes/';
export const LINKED_IMAGES_PATH = '/skein/v1/linked-images/';
