-- HAProxy filter `lua.body-limit`: aborts a request as soon as its body exceeds `txn.body_limit` bytes.
-- The variable is set only for requests without a Content-Length. The pod sees an incomplete request.
local BodyLimit = { id = "body-limit", flags = filter.FLT_CFG_FL_HTX }
BodyLimit.__index = BodyLimit

function BodyLimit:new()
  return setmetatable({ received = 0 }, self)
end

function BodyLimit:http_headers(txn, message)
  if message:is_resp() then return end
  self.limit = txn:get_var("txn.body_limit")
  if self.limit then filter.register_data_filter(self, message.channel) end
end

function BodyLimit:http_payload(txn, message)
  -- input() would also count HAProxy's internal end-of-message markers.
  self.received = self.received + #(message:body() or "")
  if self.received > self.limit then txn:done(txn:reply({ status = 413 })) end
end

core.register_filter("body-limit", BodyLimit, function(instance) return instance end)
