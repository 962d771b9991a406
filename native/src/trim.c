/*
 * A Node.js addon that returns unused memory to the kernel. The symbols come from the process, so no headers or libraries
 * are needed. A function does nothing where its symbols are absent.
 */
typedef void *handle;
typedef handle (*callback)(handle env, handle info);

extern int malloc_trim(unsigned long pad) __attribute__((weak));
/* v8::Isolate::GetCurrent and v8::Isolate::MemoryPressureNotification, from V8's public v8-isolate.h. */
extern handle current_isolate(void) __asm__("_ZN2v87Isolate10GetCurrentEv") __attribute__((weak));
extern void notify_pressure(handle isolate, int level)
    __asm__("_ZN2v87Isolate26MemoryPressureNotificationENS_19MemoryPressureLevelE") __attribute__((weak));
extern int napi_create_function(handle env, const char *name, unsigned long length, callback call, void *data,
                                handle *result);
extern int napi_set_named_property(handle env, handle object, const char *name, handle value);

enum { MODERATE_PRESSURE = 1 };

/* By itself glibc returns only what is free at the end of its heap. */
static handle trim(handle env, handle info) {
  if (malloc_trim) malloc_trim(0);
  return 0;
}

/* Starts an incremental, compacting collection. The ones that Node.js offers stop the thread, or hardly compact. */
static handle collect(handle env, handle info) {
  if (current_isolate && notify_pressure) notify_pressure(current_isolate(), MODERATE_PRESSURE);
  return 0;
}

static void offer(handle env, handle exports, const char *name, callback call) {
  handle function;
  if (napi_create_function(env, 0, 0, call, 0, &function) == 0) napi_set_named_property(env, exports, name, function);
}

handle napi_register_module_v1(handle env, handle exports) {
  offer(env, exports, "trim", trim);
  offer(env, exports, "collect", collect);
  return exports;
}
