//! `etcdserverpb.Auth`: users, roles and permissions, which `etcdctl user`, `etcdctl role` and `etcdctl auth`
//! manage.

use std::future::ready;
use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_records::access::{Permission, PermissionKind, Users, UsersError};
use prost::Message;
use proto::authpb;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthDisableResponse, AuthEnableRequest, AuthEnableResponse, AuthRoleAddRequest,
    AuthRoleAddResponse, AuthRoleDeleteRequest, AuthRoleDeleteResponse, AuthRoleGetRequest,
    AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse,
    AuthRoleListRequest, AuthRoleListResponse, AuthRoleRevokePermissionRequest,
    AuthRoleRevokePermissionResponse, AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest,
    AuthUserAddResponse, AuthUserChangePasswordRequest, AuthUserChangePasswordResponse,
    AuthUserDeleteRequest, AuthUserDeleteResponse, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, AuthUserListRequest, AuthUserListResponse,
    AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse, AuthenticateRequest, AuthenticateResponse,
    ResponseHeader,
};
use proto::methods::auth as method;
use tonic::{Request, Response, Status};

use super::{errors, newest_header, policy};
use crate::dispatch::call::Call;
use crate::dispatch::rpcs::{RpcResult, Rpcs, Special};
use crate::dispatch::words::{Admin, Changes, Leader, Never, Normal, Nothing};

#[rustfmt::skip]
pub fn register(rpcs: &mut Rpcs) {
    rpcs.unary(method::AuthEnable, policy(Admin, Leader, Changes, Normal), auth_enable);
    rpcs.unary(method::AuthDisable, policy(Admin, Leader, Changes, Normal), auth_disable);
    rpcs.unary(method::AuthStatus, policy(Admin, Leader, Changes, Normal), auth_status);
    rpcs.unary(method::Authenticate, policy(Nothing, Leader, Never, Normal), authenticate).with(Special::Login);
    rpcs.unary(method::UserAdd, policy(Admin, Leader, Changes, Normal), user_add);
    rpcs.unary(method::UserGet, policy(Admin, Leader, Changes, Normal), user_get);
    rpcs.unary(method::UserList, policy(Admin, Leader, Changes, Normal), user_list);
    rpcs.unary(method::UserDelete, policy(Admin, Leader, Changes, Normal), user_delete);
    rpcs.unary(method::UserChangePassword, policy(Admin, Leader, Changes, Normal), user_change_password);
    rpcs.unary(method::UserGrantRole, policy(Admin, Leader, Changes, Normal), user_grant_role);
    rpcs.unary(method::UserRevokeRole, policy(Admin, Leader, Changes, Normal), user_revoke_role);
    rpcs.unary(method::RoleAdd, policy(Admin, Leader, Changes, Normal), role_add);
    rpcs.unary(method::RoleGet, policy(Admin, Leader, Changes, Normal), role_get);
    rpcs.unary(method::RoleList, policy(Admin, Leader, Changes, Normal), role_list);
    rpcs.unary(method::RoleDelete, policy(Admin, Leader, Changes, Normal), role_delete);
    rpcs.unary(method::RoleGrantPermission, policy(Admin, Leader, Changes, Normal), role_grant_permission);
    rpcs.unary(method::RoleRevokePermission, policy(Admin, Leader, Changes, Normal), role_revoke_permission);
}

async fn auth_enable(call: Call, _: Request<AuthEnableRequest>) -> RpcResult<AuthEnableResponse> {
    change(&call, Users::enable, |header| AuthEnableResponse { header }).await
}

async fn auth_disable(call: Call, _: Request<AuthDisableRequest>) -> RpcResult<AuthDisableResponse> {
    let disable = |users: &mut Users| {
        users.enabled = false;
        Ok(())
    };
    change(&call, disable, |header| AuthDisableResponse { header }).await
}

async fn auth_status(call: Call, _: Request<AuthStatusRequest>) -> RpcResult<AuthStatusResponse> {
    read(&call, |users, header| {
        Ok(AuthStatusResponse { header, enabled: users.enabled, auth_revision: users.revision })
    })
    .await
}

async fn authenticate(call: Call, request: Request<AuthenticateRequest>) -> RpcResult<AuthenticateResponse> {
    let (asked, call) = (request.into_inner(), &call);
    let log_in = |session: Arc<LeaderSession>| async move {
        let token =
            call.services().access.log_in(&asked.name, &asked.password, &call.connection().client).await;
        let token = token.map_err(errors::of_users)?;
        let header = newest_header(&session);
        Ok(Response::new(AuthenticateResponse { header, token }))
    };
    call.etcd_leader().respond(log_in).await
}

async fn user_add(call: Call, request: Request<AuthUserAddRequest>) -> RpcResult<AuthUserAddResponse> {
    let asked = request.into_inner();
    let has_password = !asked.options.is_some_and(|options| options.no_password);
    let password = match has_password {
        true => Some(call.services().access.hash(&asked.password).await.map_err(errors::of_users)?),
        false => None,
    };
    change(
        &call,
        move |users| users.add_user(&asked.name, password.clone()),
        |header| AuthUserAddResponse { header },
    )
    .await
}

async fn user_get(call: Call, request: Request<AuthUserGetRequest>) -> RpcResult<AuthUserGetResponse> {
    let name = request.into_inner().name;
    read(&call, |users, header| Ok(AuthUserGetResponse { header, roles: users.roles_of(&name)? })).await
}

async fn user_list(call: Call, _: Request<AuthUserListRequest>) -> RpcResult<AuthUserListResponse> {
    read(&call, |users, header| Ok(AuthUserListResponse { header, users: users.user_names() })).await
}

async fn user_delete(
    call: Call,
    request: Request<AuthUserDeleteRequest>,
) -> RpcResult<AuthUserDeleteResponse> {
    let name = request.into_inner().name;
    change(&call, |users| users.remove_user(&name), |header| AuthUserDeleteResponse { header }).await
}

async fn user_change_password(
    call: Call,
    request: Request<AuthUserChangePasswordRequest>,
) -> RpcResult<AuthUserChangePasswordResponse> {
    let asked = request.into_inner();
    // etcd would store this bcrypt hash. Ignoring it would leave the user with an empty password.
    if asked.password.is_empty() && !asked.hashed_password.is_empty() {
        return Err(Status::invalid_argument("hashedPassword is not supported: send the password itself"));
    }
    let password = call.services().access.hash(&asked.password).await.map_err(errors::of_users)?;
    change(
        &call,
        move |users| users.set_password(&asked.name, password.clone()),
        |header| AuthUserChangePasswordResponse { header },
    )
    .await
}

async fn user_grant_role(
    call: Call,
    request: Request<AuthUserGrantRoleRequest>,
) -> RpcResult<AuthUserGrantRoleResponse> {
    let asked = request.into_inner();
    change(
        &call,
        |users| users.grant_role(&asked.user, &asked.role),
        |header| AuthUserGrantRoleResponse { header },
    )
    .await
}

async fn user_revoke_role(
    call: Call,
    request: Request<AuthUserRevokeRoleRequest>,
) -> RpcResult<AuthUserRevokeRoleResponse> {
    let asked = request.into_inner();
    change(
        &call,
        |users| users.revoke_role(&asked.name, &asked.role),
        |header| AuthUserRevokeRoleResponse { header },
    )
    .await
}

async fn role_add(call: Call, request: Request<AuthRoleAddRequest>) -> RpcResult<AuthRoleAddResponse> {
    let name = request.into_inner().name;
    change(&call, |users| users.add_role(&name), |header| AuthRoleAddResponse { header }).await
}

async fn role_get(call: Call, request: Request<AuthRoleGetRequest>) -> RpcResult<AuthRoleGetResponse> {
    let name = request.into_inner().role;
    read(&call, |users, header| {
        let perm = users.permissions_of(&name)?.iter().map(to_wire).collect();
        Ok(AuthRoleGetResponse { header, perm })
    })
    .await
}

async fn role_list(call: Call, _: Request<AuthRoleListRequest>) -> RpcResult<AuthRoleListResponse> {
    read(&call, |users, header| Ok(AuthRoleListResponse { header, roles: users.role_names() })).await
}

async fn role_delete(
    call: Call,
    request: Request<AuthRoleDeleteRequest>,
) -> RpcResult<AuthRoleDeleteResponse> {
    let name = request.into_inner().role;
    change(&call, |users| users.remove_role(&name), |header| AuthRoleDeleteResponse { header }).await
}

async fn role_grant_permission(
    call: Call,
    request: Request<AuthRoleGrantPermissionRequest>,
) -> RpcResult<AuthRoleGrantPermissionResponse> {
    let asked = request.into_inner();
    let given = asked.perm.ok_or_else(|| errors::of_users(UsersError::NoPermission))?;
    let kind = match given.perm_type() {
        Type::Read => PermissionKind::Read,
        Type::Write => PermissionKind::Write,
        Type::Readwrite => PermissionKind::ReadWrite,
    };
    let permission = Permission::new(kind, &given.key, &given.range_end);
    change(
        &call,
        |users| users.grant_permission(&asked.name, permission.clone()),
        |header| AuthRoleGrantPermissionResponse { header },
    )
    .await
}

async fn role_revoke_permission(
    call: Call,
    request: Request<AuthRoleRevokePermissionRequest>,
) -> RpcResult<AuthRoleRevokePermissionResponse> {
    let asked = request.into_inner();
    let revoke = |users: &mut Users| users.revoke_permission(&asked.role, &asked.key, &asked.range_end);
    change(&call, revoke, |header| AuthRoleRevokePermissionResponse { header }).await
}

/// Changes users. `respond` creates the response with this header.
async fn change<A: Message>(
    call: &Call,
    edit: impl Fn(&mut Users) -> Result<(), UsersError> + Send,
    respond: impl FnOnce(Option<ResponseHeader>) -> A + Send,
) -> RpcResult<A> {
    let change = |session: Arc<LeaderSession>| async move {
        call.services().access.change(&session.writer, edit).await.map_err(errors::of_users)?;
        Ok(Response::new(respond(newest_header(&session))))
    };
    call.etcd_leader().respond(change).await
}

/// Reads users. `find` creates the response with this header.
async fn read<A: Message>(
    call: &Call,
    find: impl FnOnce(&Users, Option<ResponseHeader>) -> Result<A, UsersError> + Send,
) -> RpcResult<A> {
    let read = |session: Arc<LeaderSession>| {
        let header = newest_header(&session);
        ready(find(&call.services().access.users(), header).map(Response::new).map_err(errors::of_users))
    };
    call.etcd_leader().respond(read).await
}

fn to_wire(permission: &Permission) -> authpb::Permission {
    let kind = match permission.kind {
        PermissionKind::Read => Type::Read,
        PermissionKind::Write => Type::Write,
        PermissionKind::ReadWrite => Type::Readwrite,
    };
    let (key, range_end) = permission.bounds();
    authpb::Permission { perm_type: kind.into(), key, range_end }
}
