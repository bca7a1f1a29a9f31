"""The front door of the HTTP server, for those who serve applications of their own on it."""

from p2p_aios.rpc.client_limits import Rates
from p2p_aios.rpc.config import RpcConfig, RpcLimits
from p2p_aios.rpc.http.access import AccessControl, SameSite, host_name, host_of, is_cross_site
from p2p_aios.rpc.http.bodies import JSON_TYPE, read_body, refuse
from p2p_aios.rpc.http.listening import listen
from p2p_aios.rpc.http.local import open_in_browser, serve_guarded
from p2p_aios.rpc.http.tls import read_certificate
from p2p_aios.rpc.server import serve_app
