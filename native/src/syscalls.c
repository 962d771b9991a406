/*
 * A Node.js addon with what the journal's daemon needs and Node.js lacks; see src/volumes/journal/daemon/syscalls.ts.
 * The symbols come from the process, so no headers or libraries are needed.
 */
#include <sys/syscall.h>

typedef void *handle;
typedef handle (*callback)(handle env, handle info);

extern long syscall(long number, ...);
extern int *__errno_location(void);
extern void *malloc(unsigned long size);
extern void free(void *memory);
extern int napi_get_cb_info(handle env, handle info, unsigned long *count, handle *arguments, handle *self, void **data);
extern int napi_typeof(handle env, handle value, int *type);
extern int napi_get_value_int64(handle env, handle value, long *result);
extern int napi_get_value_string_latin1(handle env, handle value, char *text, unsigned long size, unsigned long *length);
extern int napi_get_buffer_info(handle env, handle value, void *data, unsigned long *length);
extern int napi_create_int64(handle env, long value, handle *result);
extern int napi_create_bigint_uint64(handle env, unsigned long value, handle *result);
extern int napi_create_string_latin1(handle env, const char *text, unsigned long length, handle *result);
extern int napi_create_function(handle env, const char *name, unsigned long length, callback call, void *data, handle *result);
extern int napi_set_named_property(handle env, handle object, const char *name, handle value);
extern int napi_create_reference(handle env, handle value, unsigned count, handle *result);
extern int napi_get_reference_value(handle env, handle reference, handle *result);
extern int napi_create_promise(handle env, handle *deferred, handle *promise);
extern int napi_resolve_deferred(handle env, handle deferred, handle value);
extern int napi_create_async_work(handle env, handle resource, handle name, void (*execute)(handle, void *),
                                  void (*complete)(handle, int, void *), void *data, handle *result);
extern int napi_queue_async_work(handle env, handle work);
extern int napi_delete_async_work(handle env, handle work);
extern int napi_open_handle_scope(handle env, handle *scope);
extern int napi_close_handle_scope(handle env, handle scope);
extern int napi_get_global(handle env, handle *result);
extern int napi_make_callback(handle env, handle context, handle self, handle function, unsigned long count, handle *arguments, handle *result);
extern int napi_get_and_clear_last_exception(handle env, handle *result);
extern int napi_fatal_exception(handle env, handle error);
extern int napi_get_uv_event_loop(handle env, handle *loop);
extern int uv_poll_init(handle loop, void *watcher, int file);
extern int uv_poll_start(void *watcher, int events, void (*on_event)(void *watcher, int status, int events));

enum { ARGUMENTS = 7, NUMBER = 3, STRING = 4, READABLE = 1, TEXT = 4100 };

static long result_of(long result) { return result < 0 ? -*__errno_location() : result; }

static handle number_of(handle env, long value) {
  handle result;
  napi_create_int64(env, value, &result);
  return result;
}

/* A string that is too long for `text` is still too long for the kernel after it was cut. */
static long argument_of(handle env, handle value, char *text) {
  int type = 0;
  long result = 0;
  unsigned long length;
  napi_typeof(env, value, &type);
  if (type == NUMBER) napi_get_value_int64(env, value, &result);
  else if (type == STRING) napi_get_value_string_latin1(env, value, text, TEXT, &length), result = (long)text;
  else napi_get_buffer_info(env, value, &result, &length);
  return result;
}

static void read_arguments(handle env, handle info, long *values, handle *given) {
  static char texts[ARGUMENTS][TEXT];
  unsigned long count = ARGUMENTS;
  napi_get_cb_info(env, info, &count, given, 0, 0);
  for (unsigned long i = 0; i < ARGUMENTS; i++) values[i] = i < count ? argument_of(env, given[i], texts[i]) : 0;
}

static handle call(handle env, handle info) {
  long a[ARGUMENTS];
  handle given[ARGUMENTS];
  read_arguments(env, info, a, given);
  return number_of(env, result_of(syscall(a[0], a[1], a[2], a[3], a[4], a[5], a[6])));
}

static handle address_of(handle env, handle info) {
  long a[ARGUMENTS];
  handle given[ARGUMENTS], result;
  read_arguments(env, info, a, given);
  napi_create_bigint_uint64(env, a[0], &result);
  return result;
}

struct sync {
  long file, result;
  handle deferred, work;
};

static void run_sync(handle env, void *data) {
  struct sync *sync = data;
  sync->result = result_of(syscall(SYS_syncfs, sync->file));
}

static void end_sync(handle env, int status, void *data) {
  struct sync *sync = data;
  napi_resolve_deferred(env, sync->deferred, number_of(env, sync->result));
  napi_delete_async_work(env, sync->work);
  free(sync);
}

static handle sync_file_system(handle env, handle info) {
  long a[ARGUMENTS];
  handle given[ARGUMENTS], promise, name;
  struct sync *sync = malloc(sizeof *sync);
  read_arguments(env, info, a, given);
  sync->file = a[0];
  napi_create_promise(env, &sync->deferred, &promise);
  napi_create_string_latin1(env, "syncfs", 6, &name);
  napi_create_async_work(env, 0, name, run_sync, end_sync, sync, &sync->work);
  napi_queue_async_work(env, sync->work);
  return promise;
}

static handle watching_env, watching_function;

static void on_readable(void *watcher, int status, int events) {
  handle env = watching_env, scope, function, global, error;
  napi_open_handle_scope(env, &scope);
  napi_get_reference_value(env, watching_function, &function);
  napi_get_global(env, &global);
  if (napi_make_callback(env, 0, global, function, 0, 0, 0)) napi_get_and_clear_last_exception(env, &error), napi_fatal_exception(env, error);
  napi_close_handle_scope(env, scope);
}

static handle when_readable(handle env, handle info) {
  /* A uv_poll_t has 160 bytes. */
  static long watcher[64];
  unsigned long count = 2;
  handle given[2], loop;
  napi_get_cb_info(env, info, &count, given, 0, 0);
  watching_env = env;
  napi_create_reference(env, given[1], 1, &watching_function);
  napi_get_uv_event_loop(env, &loop);
  int error = uv_poll_init(loop, watcher, argument_of(env, given[0], 0));
  return number_of(env, error ? error : uv_poll_start(watcher, READABLE, on_readable));
}

static void offer(handle env, handle exports, const char *name, callback work) {
  handle function;
  if (napi_create_function(env, 0, 0, work, 0, &function) == 0) napi_set_named_property(env, exports, name, function);
}

#define NAME(name) napi_set_named_property(env, exports, #name, number_of(env, SYS_##name))

handle napi_register_module_v1(handle env, handle exports) {
  offer(env, exports, "call", call);
  offer(env, exports, "addressOf", address_of);
  offer(env, exports, "syncFileSystem", sync_file_system);
  offer(env, exports, "whenReadable", when_readable);
  NAME(read), NAME(write), NAME(openat), NAME(close), NAME(lseek), NAME(ioctl), NAME(pwrite64), NAME(ftruncate), NAME(fallocate);
  NAME(mkdirat), NAME(mknodat), NAME(symlinkat), NAME(linkat), NAME(unlinkat), NAME(renameat2), NAME(readlinkat), NAME(getdents64);
  NAME(fchmodat), NAME(fchownat), NAME(utimensat), NAME(statx), NAME(fstatfs), NAME(umask), NAME(setfsuid), NAME(setfsgid), NAME(prctl);
  NAME(setxattr), NAME(lsetxattr), NAME(getxattr), NAME(lgetxattr), NAME(listxattr), NAME(llistxattr), NAME(removexattr), NAME(lremovexattr);
  NAME(mount), NAME(open_tree), NAME(mount_setattr), NAME(fchdir), NAME(dup3);
  return exports;
}
