FROM busybox:1.36
RUN --mount=type=secret,id=word --mount=type=cache,target=/cache <<END
cat /run/secrets/word /proc/self/uid_map >/report
grep ^Seccomp: /proc/self/status >>/report
END
CMD ["sh", "-c", "cat /report; echo done; exec sleep 100000"]
