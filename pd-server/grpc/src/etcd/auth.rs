//! `etcdserverpb.Auth`: users, roles and permissions, which `etcdctl user`, `etcdctl role` and `etcdctl auth` manage. Only the
//! leader answers.

use std::future::ready;
use std::sync::Arc;

use pd_cluster::LeaderSession;
use pd_member::rpcs;
use pd_records::access::{AccessControl, Permission, PermissionKind, Users, UsersError};
use prost::Message;
use proto::authpb;
use proto::authpb::permission::Type;
use proto::etcdserverpb::auth_server::Auth;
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
use tonic::{Request, Response, Status};

use super::{errors, header_of};
use crate::call::Call;
use crate::confirmed_sessions::ConfirmedSessions;

pub struct AuthService {
    pub sessions: ConfirmedSessions,
    pub access: AccessControl,
}

impl AuthService {
    /// Changes users. `answer` creates the answer with this header.
    async fn change<A: Message>(
        &self,
        edit: impl Fn(&mut Users) -> Result<(), UsersError> + Send,
        answer: impl FnOnce(Option<ResponseHeader>) -> A + Send,
    ) -> Result<Response<A>, Status> {
        let change = |session: Arc<LeaderSession>| async move {
            self.access.change(session.term, edit).await.map_err(errors::of_users)?;
            Ok(Response::new(answer(Some(header_of(&session, session.kv().revision())))))
        };
        self.sessions.answer(change).await
    }

    /// Reads users. `find` creates the answer with this header.
    async fn read<A: Message>(
        &self,
        find: impl FnOnce(&Users, Option<ResponseHeader>) -> Result<A, UsersError> + Send,
    ) -> Result<Response<A>, Status> {
        let read = |session: Arc<LeaderSession>| {
            let header = Some(header_of(&session, session.kv().revision()));
            ready(find(&self.access.users(), header).map(Response::new).map_err(errors::of_users))
        };
        self.sessions.answer(read).await
    }
}

rpcs! { impl Auth for AuthService;
    async fn auth_enable(
        &self,
        _: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        self.change(Users::enable, |header| AuthEnableResponse { header }).await
    }

    async fn auth_disable(
        &self,
        _: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let disable = |users: &mut Users| {
            users.enabled = false;
            Ok(())
        };
        self.change(disable, |header| AuthDisableResponse { header }).await
    }

    async fn auth_status(
        &self,
        _: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        self.read(|users, header| {
            Ok(AuthStatusResponse { header, enabled: users.enabled, auth_revision: users.revision })
        })
        .await
    }

    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let (asked, call) = (request.into_inner(), Call::current());
        let log_in = |session: Arc<LeaderSession>| async move {
            let token = self.access.log_in(&asked.name, &asked.password, call.client()).await;
            let token = token.map_err(errors::of_users)?;
            let header = Some(header_of(&session, session.kv().revision()));
            Ok(Response::new(AuthenticateResponse { header, token }))
        };
        self.sessions.answer(log_in).await
    }

    async fn user_add(
        &self,
        request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let asked = request.into_inner();
        let has_password = !asked.options.is_some_and(|options| options.no_password);
        let password = match has_password {
            true => Some(AccessControl::hash(&asked.password).await.map_err(errors::of_users)?),
            false => None,
        };
        self.change(
            move |users| users.add_user(&asked.name, password.clone()),
            |header| AuthUserAddResponse { header },
        )
        .await
    }

    async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        let name = request.into_inner().name;
        self.read(|users, header| Ok(AuthUserGetResponse { header, roles: users.roles_of(&name)? })).await
    }

    async fn user_list(
        &self,
        _: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        self.read(|users, header| Ok(AuthUserListResponse { header, users: users.user_names() })).await
    }

    async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let name = request.into_inner().name;
        self.change(|users| users.remove_user(&name), |header| AuthUserDeleteResponse { header }).await
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let asked = request.into_inner();
        // etcd would store this bcrypt hash. Ignoring it would leave the user with an empty password.
        if asked.password.is_empty() && !asked.hashed_password.is_empty() {
            return Err(Status::invalid_argument("hashedPassword is not supported: send the password itself"));
        }
        let password = AccessControl::hash(&asked.password).await.map_err(errors::of_users)?;
        self.change(
            move |users| users.set_password(&asked.name, password.clone()),
            |header| AuthUserChangePasswordResponse { header },
        )
        .await
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let asked = request.into_inner();
        self.change(
            |users| users.grant_role(&asked.user, &asked.role),
            |header| AuthUserGrantRoleResponse { header },
        )
        .await
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let asked = request.into_inner();
        self.change(
            |users| users.revoke_role(&asked.name, &asked.role),
            |header| AuthUserRevokeRoleResponse { header },
        )
        .await
    }

    async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let name = request.into_inner().name;
        self.change(|users| users.add_role(&name), |header| AuthRoleAddResponse { header }).await
    }

    async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        let name = request.into_inner().role;
        self.read(|users, header| {
            let perm = users.permissions_of(&name)?.iter().map(to_wire).collect();
            Ok(AuthRoleGetResponse { header, perm })
        })
        .await
    }

    async fn role_list(
        &self,
        _: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        self.read(|users, header| Ok(AuthRoleListResponse { header, roles: users.role_names() })).await
    }

    async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let name = request.into_inner().role;
        self.change(|users| users.remove_role(&name), |header| AuthRoleDeleteResponse { header }).await
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
        let asked = request.into_inner();
        let given = asked.perm.ok_or_else(|| errors::of_users(UsersError::NoPermission))?;
        let kind = match given.perm_type() {
            Type::Read => PermissionKind::Read,
            Type::Write => PermissionKind::Write,
            Type::Readwrite => PermissionKind::ReadWrite,
        };
        let permission = Permission::new(kind, &given.key, &given.range_end);
        self.change(
            |users| users.grant_permission(&asked.name, permission.clone()),
            |header| AuthRoleGrantPermissionResponse { header },
        )
        .await
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let asked = request.into_inner();
        let revoke = |users: &mut Users| users.revoke_permission(&asked.role, &asked.key, &asked.range_end);
        self.change(revoke, |header| AuthRoleRevokePermissionResponse { header }).await
    }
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
