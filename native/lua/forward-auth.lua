-- HAProxy action `lua.forward-auth BACKEND METHOD HEADERS`: sends the request, without its body, to an authentication service.
-- Sets `txn.auth_result` to "allow" or to the status of the response. The rules around it are in src/node/ingress/forward-auth.ts.
local methods = { GET = "get", HEAD = "head", POST = "post", PUT = "put", DELETE = "delete" }
local socket = "unix@run/auth.sock"
local max_cookies = 4

-- Headers about the connection or the body, and those that could cause a response other than allow or deny.
local omitted = {}
for name in ([[
  connection content-length content-type expect if-match if-modified-since if-none-match if-range if-unmodified-since
  keep-alive proxy-connection range sec-websocket-extensions sec-websocket-key sec-websocket-version te trailer
  transfer-encoding upgrade
]]):gmatch("%S+") do omitted[name] = true end

core.register_action("forward-auth", { "http-req" }, function(txn, backend, method, copied)
  local original, headers = txn.http:req_get_headers(), {}
  for name, values in pairs(original) do
    if not omitted[name] then
      local list = {}
      for i = 0, #values do if values[i] then list[#list + 1] = values[i] end end
      headers[name] = list
    end
  end
  local first = function(name) return original[name] and original[name][0] or "" end
  local path = txn.sf:pathq()
  for name, value in pairs({
    ["x-skein-auth-backend"] = backend,
    ["x-sent-from"] = "skein-ingress",
    ["x-forwarded-for"] = txn.sf:src(),
    ["x-forwarded-method"] = txn.sf:method(),
    ["x-forwarded-uri"] = path,
    ["x-original-method"] = txn.sf:method(),
    ["x-original-uri"] = path,
    ["x-original-url"] = first("x-forwarded-proto") .. "://" .. first("host") .. path,
    ["x-auth-request-redirect"] = txn:get_var("txn.auth_redirect"),
  }) do headers[name] = { value } end

  local client = core.httpclient()
  local response = client[methods[method]](client, {
    url = "http://auth" .. txn:get_var("txn.auth_path"), dst = socket, headers = headers, timeout = 20000,
  })
  local status, returned = response and response.status or 0, response and response.headers or {}
  local allowed = status >= 200 and status < 300
  for name in copied:gmatch("[^,]+") do
    txn.http:req_del_header(name)
    local values = allowed and returned[name] or {}
    for i = 0, #values do if values[i] then txn.http:req_add_header(name, values[i]) end end
  end
  local cookies = returned["set-cookie"] or {}
  for i = 0, max_cookies - 1 do if cookies[i] then txn:set_var("txn.auth_cookie" .. i, cookies[i]) end end
  if status == 401 and returned["www-authenticate"] then
    txn:set_var("txn.auth_challenge", returned["www-authenticate"][0])
  end
  txn:set_var("txn.auth_result", allowed and "allow" or tostring(status))
end, 3)
