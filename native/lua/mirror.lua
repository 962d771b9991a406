-- HAProxy action `lua.mirror ADDRESS PERCENT`: sends a copy of a request from a background task.
-- The client does not wait for the copy, and its response is ignored.
local methods = { GET = "get", HEAD = "head", PUT = "put", POST = "post", DELETE = "delete" }

core.register_action("mirror", { "http-req" }, function(txn, address, percent)
  if math.random() * 100 >= tonumber(percent) then return end
  local send = methods[txn.sf:method()]
  local path = txn.sf:pathq()
  if not send or path:sub(1, 1) ~= "/" then return end
  local request = { url = "http://" .. address .. path, timeout = 5000, headers = {} }
  for name, values in pairs(txn.http:req_get_headers()) do
    if name ~= "content-length" and name ~= "transfer-encoding" and name ~= "connection" then
      local list = {}
      for i = 0, #values do if values[i] then list[#list + 1] = values[i] end end
      request.headers[name] = list
    end
  end
  local body = txn.sf:req_body()
  if body and #body > 0 then request.body = body end
  core.register_task(function()
    local client = core.httpclient()
    client[send](client, request)
  end)
end, 2)
